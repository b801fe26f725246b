"""Whether an app without a live worker was stopped, or is down."""

from gossip import Status
from gossip._admin.workers import app_digest, app_digests, served_digests
from gossip._serf.stopped_apps import StoppedApps
from tests.support.site_workers import app_member

SITE = {app_digest("site")}


class Table:
    def __init__(self, *workers):
        self.apps, self.rows, self.now, self.searches = StoppedApps(), {}, 0.0, 0
        for name in workers:
            self.start(name, "site")

    def put(self, name, *apps, status=Status.ALIVE):
        self.now += 1
        self.rows[name] = app_member(name, *apps, status=status, since=self.now)
        return self.rows[name]

    def start(self, name, *apps):
        self.apps.on_alive(self.put(name, *apps), self.rows.get, self.now)

    def stop(self, name):
        self.put(name, status=Status.LEFT)

    def crash(self, *names):
        """The events follow when the table has all failures."""
        for member in [self.put(name, "site", status=Status.FAILED) for name in names]:
            self.apps.on_failed(member, self.rows.get, self.search, self.now)

    def search(self):
        self.searches += 1
        return self.rows.values()

    def stopped(self):
        return self.apps.among([*self.rows.values()])


def test_an_app_is_stopped_once_the_worker_that_outlived_a_crash_has_left():
    table = Table("a", "b")
    table.crash("a")
    assert table.stopped() == set()
    table.stop("b")
    assert table.stopped() == SITE


def test_an_app_is_down_if_its_last_worker_has_failed():
    table = Table("a", "b", "c")
    table.crash("a")
    table.stop("b")
    table.crash("c")
    assert table.stopped() == set()


def test_an_app_stays_down_if_the_last_of_its_failed_workers_is_removed():
    """Workers that die together are declared failed one after another."""
    table = Table("a", "b")
    table.crash("a")
    table.crash("b")
    table.stop("b")  # as by force-leave
    assert table.stopped() == set()


def test_a_client_outlives_no_worker():
    table = Table("a")
    table.start("script", "site", "site")
    table.crash("a")
    table.stop("script")
    assert table.stopped() == set()


def test_a_late_event_of_a_worker_that_has_failed_since_proves_nothing():
    table = Table()
    joined = table.put("a", "site")
    table.put("a", "site", status=Status.FAILED)
    table.apps.on_alive(joined, table.rows.get, table.now)
    assert table.stopped() == set()


def test_many_failures_cost_one_search():
    table = Table(*"abcdefgh")
    table.crash(*"abcdefgh")
    assert (table.stopped(), table.searches) == (set(), 1)


def test_a_client_announces_its_app_but_does_not_serve_it():
    member = app_member("a", "site", "site", "shop")
    assert app_digests(member) == SITE | {app_digest("shop")}
    assert served_digests(member) == {app_digest("shop")}
