"""README's service in Django, for test_defaults.py. It has no setting of gossip's."""

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import JsonResponse
from django.urls import path
from gunicorn.workers.base import Worker

import gossip.blocking
from gossip._host.gunicorn_master import current_worker
from tests.interop.stored_app import report_start

settings.configure(
    INSTALLED_APPS=["gossip.contrib.django"], ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"]
)
application = get_wsgi_application()

site = gossip.blocking.App("site")
views = gossip.Entries[str, int]()


@site.function(handover=views, serial=True)
def count(page: str) -> int:
    views[page] = views.get(page, 0) + 1
    return views[page]


def view(request, page):
    return JsonResponse(count.at_owner(page), safe=False)


def report_before_run(worker):
    """Reports only when the integration has started the node by itself."""

    def report_and_run():
        from gossip.contrib.django import node

        report_start(node.get())
        run()

    run, worker.run = worker.run, report_and_run


def load_and_report(worker):
    load_wsgi(worker)
    report_before_run(worker)


urlpatterns = [path("views/<page>", view)]
if current_worker():
    report_before_run(current_worker())
else:  # with --preload, the workers are forked later
    load_wsgi, Worker.load_wsgi = Worker.load_wsgi, load_and_report
