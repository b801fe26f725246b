"""Fields are added and renamed by the steps of docs/deploys.md, under gunicorn and requests."""

import itertools
import shutil
import signal
import threading
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.postgres.shops import PATIENT, eventually, open_shop

pytestmark = pytest.mark.sockets

GUNICORN = "gunicorn --bind HOST:8000 --workers 2 --timeout 300 --graceful-timeout 300 shop:app"
USERS = 10
PROGRAM = """
import os
from flask import Flask
from pydantic import AliasChoices, BaseModel, Field
import gossip.blocking
from gossip.contrib.flask import init_app

class Cart(BaseModel):
    {fields}

app, site = Flask(__name__), gossip.blocking.App("shop")
carts = gossip.Entries[int, Cart]()

@site.function(timeout=300)
def sell(name: str) -> int:  # by this, `Shop` finds the workers
    return os.getpid()

@site.function(handover=carts, timeout=300, serial=False)
def add(user: int, number: int) -> list[int]:
    cart = carts.setdefault(user, Cart())
    cart.{written}.append(number)
    return sorted(sum(vars(cart).values(), []))

@app.post("/<int:user>/<int:number>")
def post(user, number):
    return add.at_owner(user, number)

app.config.update({settings}, GOSSIP_LABEL="shop")
init_app(app, site)
"""


def version(written, **defaults):
    fields = "; ".join(f"{name}: list[int] = {value}" for name, value in defaults.items())
    settings = {f"GOSSIP_{name.upper()}": value for name, value in PATIENT.items()}
    return PROGRAM.format(fields=fields, written=written, settings=settings)


ALIASED = "Field([], validation_alias=AliasChoices('items', 'lines'))"
FIRST = version("items", items=[])
STEPS = {
    "added": (version("items", items=[], gifts=[]), version("gifts", items=[], gifts=[])),
    "renamed": (version("items", items=ALIASED), version("lines", lines=ALIASED)),
}


def deploy_under_requests(shop, store, first, *later):
    carts, numbers, done = defaultdict(list), itertools.count(), threading.Event()

    def add(user):
        carts[user].append(number := next(numbers))
        assert shop.http(f"/{user}/{number}", "POST") == carts[user]

    def keep_adding():
        while not done.wait(0.1):
            for user in range(1, USERS):
                add(user)

    shop.source.write_text(first)
    server = shop.start(GUNICORN, GOSSIP_STORE=store)
    workers = shop.workers(2)
    add(0)  # this row keeps its first form until the end
    with ThreadPoolExecutor(1) as threads:
        load = threads.submit(keep_adding)
        try:
            for source in later:
                shop.source.write_text(source)
                # Python takes a file of the same size and second for unchanged.
                shutil.rmtree(shop.folder / "__pycache__", ignore_errors=True)
                server.send_signal(signal.SIGHUP)
                workers = shop.workers(2, other_than=workers)
                rounds = len(carts[1]) + 2
                eventually(lambda rounds=rounds: load.done() or len(carts[1]) >= rounds)
        finally:
            done.set()
        load.result()
    add(0)
    print(next(numbers), "changes were acknowledged")


@pytest.mark.parametrize("change", STEPS)
def test_no_acknowledged_change_is_lost_if_each_step_is_rolled_back_once(
    change, tmp_path, postgres, database
):
    declared, used = STEPS[change]
    versions = FIRST, declared, FIRST, declared, used, declared, used
    with open_shop("flask", tmp_path, postgres, database) as shop:
        deploy_under_requests(shop, postgres.url_of(database), *versions)
        assert "Traceback" not in shop.log()
    assert postgres.sql(
        "SELECT count(*) FROM gossip_store WHERE space LIKE '%/entries/%'", database
    ) == str(USERS)
