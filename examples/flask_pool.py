"""A Flask service whose worker processes are members of a pool, one node each.

    cd examples
    gunicorn --config flask_gunicorn.py flask_pool:app
    curl http://127.0.0.1:8000/members

Workers are forked, and a node belongs to the process that started it: it is started after the fork,
by the hook in flask_gunicorn.py, with and without `--preload`. Any request, on any thread, may use
it.
"""

from flask import Flask

import gossip

app = Flask(__name__)
node: gossip.blocking.Node


def enter_the_pool() -> None:
    global node
    node = gossip.blocking.Node().start()


@app.get("/members")
def members() -> dict[str, object]:
    listed = {member.name: member.status for member in node.members()}
    return {"answered_by": node.name, "members": listed}
