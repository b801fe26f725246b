"""A Django project in one file whose worker processes are members of a pool, one node each.

    cd examples
    gunicorn --workers 2 django_pool:application
    uwsgi --http :8000 --workers 2 --lazy-apps --enable-threads --module django_pool

The node is started where a server loads the application, in wsgi.py, and not in `AppConfig.ready`,
which also runs for `migrate` and `shell`. gunicorn, and uWSGI with `--lazy-apps`, load it after the
fork, in each worker. gunicorn with `--preload` does not: the node would be the master's, and would
say so to every request; start it in a hook then, as flask_gunicorn.py does.
"""

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, JsonResponse
from django.urls import path

import gossip

settings.configure(ALLOWED_HOSTS=["127.0.0.1"], ROOT_URLCONF=__name__, DEBUG=True)


def members(request: HttpRequest) -> JsonResponse:
    try:
        listed = {member.name: member.status for member in node.members()}
    except gossip.ForkedError as error:
        return JsonResponse({"error": str(error)}, status=503)
    return JsonResponse({"answered_by": node.name, "members": listed})


urlpatterns = [path("members", members)]

# From here on, what stands in wsgi.py.
application = get_wsgi_application()
node = gossip.blocking.Node().start()  # it leaves the pool when the worker exits
