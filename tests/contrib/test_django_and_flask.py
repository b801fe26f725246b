"""The integrations for Django and Flask. Each changes its whole process, so each test is a program.

tests/postgres/test_frameworks.py runs them under real servers.
"""

import os
import subprocess
import sys
from pathlib import Path
from textwrap import dedent

import pytest

import gossip
from tests.support.processes import need

pytestmark = [pytest.mark.sockets, pytest.mark.usefixtures("gossip_isolated")]

DJANGO = """
import asyncio, threading, gossip, django
from concurrent.futures import ThreadPoolExecutor
from wsgiref.util import setup_testing_defaults
from django.conf import settings
from django.db import connection, transaction
from asgiref.sync import sync_to_async

site = gossip.blocking.App("site")  # before Django is set up
settings.configure(
    INSTALLED_APPS=["gossip.contrib.django"],
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF="urls",
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}},
    CHANNEL_LAYERS={"default": {"BACKEND": "gossip.contrib.channels.GossipChannelLayer"}},
    GOSSIP_TAGS={"role": "web"},
    GOSSIP_SEEDS="",
)
django.setup()
from gossip.contrib.django import node

def sql(text):
    with connection.cursor() as cursor:
        return cursor.execute(text).fetchall()

def get(path):
    from django.core.handlers.wsgi import WSGIHandler
    setup_testing_defaults(request := {"PATH_INFO": path})
    return b"".join(WSGIHandler()(request, lambda *_: None))
"""

FLASK = """
import asyncio, threading, time, flask, gossip
app, site = flask.Flask("shop"), gossip.blocking.App("site")
"""

INIT_APP = """
from gossip.contrib.flask import init_app
init_app(app, site)
"""


@pytest.fixture
def run(tmp_path):
    need("django", "flask", "channels")

    def run(*parts):
        (tmp_path / "program.py").write_text("\n".join(map(dedent, parts)))
        paths = os.pathsep.join([str(Path(gossip.__file__).parents[1]), str(tmp_path)])
        done = subprocess.run(
            [sys.executable, "program.py"],
            cwd=tmp_path,
            env=os.environ | {"PYTHONPATH": paths, "GOSSIP_KEY": "", "GOSSIP_KEY_FILE": ""},
            capture_output=True,
            text=True,
            timeout=180,
        )
        assert done.returncode == 0, done.stderr
        assert "Traceback" not in done.stderr
        return done.stderr

    return run


@pytest.mark.slow
def test_django_calls_until_a_request_comes_and_then_serves_all_on_one_node(run, tmp_path):
    views = """
        from django.http import HttpResponse
        from django.urls import path
        from __main__ import site

        @site.cache(ttl=60, timeout=100)
        def greeting(name: str) -> str:
            return f"hello, {name}"

        urlpatterns = [path("<name>", lambda request, name: HttpResponse(greeting.get(name)))]
    """
    (tmp_path / "urls.py").write_text(dedent(views))
    program = """
        import gossip.contrib.limits, limits
        from channels.layers import get_channel_layer

        storage = limits.storage.storage_from_string("gossip://")
        assert threading.active_count() == 1

        @site.function(timeout=100)
        def one() -> int:
            return 1

        assert one.at_all() == {}
        assert get("/ada") == b"hello, ada"
        assert [*one.at_all().values()] == [1]

        late = gossip.blocking.App("late").limit("logins", 1, per=3600, timeout=100)
        assert [bool(late.take()) for _ in range(2)] == [True, False]
        assert storage.incr(limits.parse("3/hour").key_for(), 3600) == 1
        asyncio.run(get_channel_layer().new_channel())
        assert [each.tags["role"] for each in node.get().members()] == ["web"]
        assert {*node.get().stats().apps} == {"site", "late", "limits"}
    """
    assert "gossip has no key" not in run(DJANGO, program)


@pytest.mark.slow
def test_django_closes_the_connections_of_loads_and_they_need_few_threads(run):
    program = """
        used, threads = [], set()

        def query():
            sql("select 1")
            used.append(django.db.connections["default"])

        @site.cache(ttl=60, timeout=100)
        def plain(key: int) -> None:
            threads.add(threading.current_thread())
            query()

        @site.cache(ttl=60, timeout=100)
        async def awaited(key: int) -> None:
            await sync_to_async(query)()

        async def load():
            await asyncio.gather(*map(plain.aio.get, range(300)), awaited.aio.get(1))

        asyncio.run(load())
        assert len(used) == 301 and len(threads) <= 32
        assert not any(each.connection for each in used)
    """
    run(DJANGO, program)


@pytest.mark.slow
def test_in_a_test_of_django_functions_see_its_transaction_and_no_job_runs(run):
    program = """
        from django.test.utils import setup_test_environment

        @site.function(timeout=100)
        def plain(key: int) -> int:
            return len(sql("select * from things"))

        @site.function(timeout=100)
        async def awaited(key: int) -> int:
            return len(await sync_to_async(sql)("select * from things"))

        site.every(0.1)(lambda: None)
        site.task()(lambda stop: None)
        setup_test_environment()
        settings.GOSSIP_KEY_FILE = "/only/in/production"
        sql("create table things (number)")
        with transaction.atomic():
            sql("insert into things values (1)")
            assert plain.at_owner(1) == awaited.at_owner(1) == 1
            transaction.set_rollback(True)
        assert plain.at_owner(1) == awaited.at_owner(1) == 0
        assert {"job", "task"}.isdisjoint(node.get().stats().apps["site"])
    """
    assert "no key" not in run(DJANGO, program)


SHARED = """
import gossip.blocking, gossip.contrib.limits, limits
from gossip.contrib.django import node

site, loads = gossip.blocking.App("site"), []
logins = site.limit("logins", 10, per=3600, timeout=100)
storage, KEY = limits.storage.storage_from_string("gossip://"), limits.parse("9/hour").key_for()

@site.cache(ttl=3600, timeout=100)
def value(key: str) -> int:
    loads.append(key)
    return len(loads)

def prepare():
    logins.take("ada", cost=3)
    value.drop("none")  # returns once the cache stores values
    return value.get("wide")

def check(wide):
    assert (logins.take("ada").remaining, logins.take("bob").remaining) == (6, 9)
    assert (storage.get(KEY), storage.incr(KEY, 3600)) == (0, 1)
    assert value.get("wide") == wide
    count = len(loads)
    assert value.get("own") == value.get("own") == count + 1
"""

UNITTEST = """
from django.test import TestCase, TransactionTestCase
from shared import check, logins, node, prepare

class A(TestCase):  # its first test starts the node, and its second cleans up by itself
    def test_1(self):
        assert logins.take("bob").remaining == 9

    def test_2(self):
        self.addCleanup(node.close)
        self.test_1()

class B(TestCase):
    @classmethod
    def setUpTestData(cls):
        cls.addClassCleanup(node.close)
        cls.wide = prepare()

    test_1 = test_2 = lambda self: check(self.wide)

class C(TransactionTestCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.wide = prepare()

    test_1 = test_2 = lambda self: check(self.wide)
"""

PYTEST = """
import django, pytest
django.setup()
from shared import check, logins, prepare

prepare = pytest.fixture(scope="module")(prepare)

@pytest.fixture(autouse=True)
def own():
    assert logins.take("eve").remaining == 9

@pytest.mark.parametrize("again", range(2))
def test_function(prepare, again):
    check(prepare)
"""


@pytest.mark.parametrize(
    ("tests", "command", "result"),
    [
        pytest.param(UNITTEST, "django test", "Ran 6 tests", id="django"),
        pytest.param(
            PYTEST, "pytest -p gossip.sim.plugin", "2 passed", id="pytest", marks=pytest.mark.slow
        ),
    ],
)
def test_what_a_test_of_django_leaves_in_limits_and_caches_ends_and_that_of_its_class_stays(
    run, tmp_path, tests, command, result
):
    (tmp_path / "shared.py").write_text(SHARED)
    (tmp_path / "test_site.py").write_text(tests)
    (tmp_path / "settings.py").write_text(
        'SECRET_KEY, INSTALLED_APPS = "x", ["gossip.contrib.django"]\n'
        'DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}}'
    )
    program = f"""
        import os, runpy, sys
        os.environ.update(DJANGO_SETTINGS_MODULE="settings", PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
        sys.argv, sys.stdout = {command.split()}, sys.stderr
        runpy.run_module(sys.argv[0], run_name="__main__")
    """
    assert result in run(program)


@pytest.mark.slow
def test_under_flask_each_function_load_and_job_has_a_context_of_its_own(run):
    program = """
        import gossip.contrib.flask, gossip.contrib.limits, limits
        storage = limits.storage.storage_from_string("gossip://")  # before `init_app`
        seen, ended, job_ran = [], [], threading.Event()
        app.teardown_appcontext(lambda _: ended.append(flask.g.get("user")))

        def look():
            seen.append((flask.current_app.name, flask.g.get("user"), flask.has_request_context()))
            flask.g.user = "nobody"

        @site.cache(ttl=60, timeout=100)
        def load() -> None:
            look()

        @site.function(timeout=100)
        async def function(key: int) -> None:
            look()

        @site.every(0.1)
        def job() -> None:
            if not job_ran.is_set():
                look()
            job_ran.set()

        @app.get("/")
        def index():
            flask.g.user = "ada"
            load.get(), function.at_owner(1)
            return flask.g.user
    """
    checks = """
        assert threading.active_count() == 1
        assert app.test_client().get("/").data == b"ada"
        assert job_ran.wait(100)
        assert seen == [("shop", None, False)] * 3
        assert ended.count("nobody") >= 2
        assert {*app.extensions["gossip"].get().stats().apps} == {"site", "limits"}
    """
    assert "gossip has no key" not in run(FLASK, program, INIT_APP, checks)


@pytest.mark.slow
def test_flask_names_a_wrong_setting_and_does_not_warn_in_debug_mode(run):
    program = """
        from gossip.contrib.flask import init_app, node

        for name, value in ("GOSSIP_KEYFILE", "/etc/key"), ("GOSSIP_BIND", "here:there"):
            wrong = flask.Flask("wrong")
            wrong.config[name] = value
            try:
                init_app(wrong, site)
            except gossip.ConfigError as error:
                assert [*error.problems] == [name]
            else:
                raise AssertionError(name)
        app.debug = True
        init_app(app, site)
        node.get()
    """
    assert "no key" not in run(FLASK, program)


@pytest.mark.slow
def test_flask_without_blinker_is_told_to_install_it(run):
    program = """
        import sys
        sys.modules["blinker"] = None
        try:
            import gossip.contrib.flask
        except ImportError as error:
            print(error, file=sys.stderr)
    """
    assert run(FLASK, program).strip().endswith("the extra [flask] of gossip-core")


@pytest.mark.slow
def test_a_forked_child_starts_a_node_of_its_own(run):
    program = """
        import os

        @site.function(timeout=100)
        def pid() -> int:
            return os.getpid()

        app.test_client().get("/")
        parent = os.getpid()
        if (child := os.fork()) == 0:
            assert [*pid.at_all().values()] == [parent]  # it only calls
        else:
            assert os.waitpid(child, 0)[1] == 0
    """
    run(FLASK, INIT_APP, program)


@pytest.mark.slow
def test_an_async_function_that_runs_when_the_worker_ends_can_still_query(run, tmp_path):
    (tmp_path / "urls.py").write_text("urlpatterns = []")
    program = """
        import atexit, sys
        gossip._app.limits.DRAIN_SECONDS = 100
        began = threading.Event()

        @site.function(timeout=100)
        async def slow(key: int) -> None:
            began.set()
            while not site._twin._features.run._stopping:
                await asyncio.sleep(0.01)
            await asyncio.to_thread(node.get)
            print("got", await sync_to_async(sql)("select 1"), file=sys.stderr)

        @site.cache(ttl=60, timeout=100)
        def load() -> int:
            return 2

        get("/")
        atexit.register(lambda: print("dropped", load.drop(), file=sys.stderr))
        threading.Thread(target=slow.at_owner, args=[1], daemon=True).start()
        assert began.wait(100)
    """
    log = run(DJANGO, program)
    assert "got [(1,)]" in log
    assert "dropped" in log


@pytest.mark.slow
def test_a_test_of_flask_keeps_its_own_pool_when_it_runs_a_live_server(run, tmp_path):
    program = """
        import urllib.request
        from werkzeug.serving import make_server

        app.config.update(TESTING=True, GOSSIP_STORE="real", GOSSIP_LABEL="real")
        app.add_url_rule("/", "label", lambda: app.extensions["gossip"].get().config.label)
    """
    checks = """
        server = make_server("127.0.0.1", 0, app)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        label = urllib.request.urlopen(f"http://127.0.0.1:{server.port}/").read()
        assert label.startswith(b"test-"), label
    """
    run(FLASK, program, INIT_APP, checks)
    assert not (tmp_path / "real").exists()


@pytest.mark.slow
def test_a_server_without_the_wrapped_method_is_served_from_the_first_request(run):
    program = """
        import sys, types
        sys.modules["daphne.server"] = types.ModuleType("daphne.server")

        @site.function(timeout=100)
        def one() -> int:
            return 1
    """
    checks = """
        app.test_client().get("/")
        assert [*one.at_all().values()] == [1]
    """
    assert "does not know this version of daphne" in run(FLASK, program, INIT_APP, checks)


@pytest.mark.parametrize("patch", [None, False])
def test_a_setting_turns_all_patches_off_and_none_is_in_the_standard_library(run, patch):
    need("gunicorn")
    before = f"""
        import socketserver, gunicorn.config, uvicorn.server, werkzeug.serving
        import django.core.servers.basehttp

        app.config["GOSSIP_PATCH"] = {patch}
        classes = [
            socketserver.BaseServer,
            django.core.servers.basehttp.WSGIServer,
            werkzeug.serving.BaseWSGIServer,
            gunicorn.config.Config,
            uvicorn.server.Server,
        ]
        before = [dict(vars(each)) for each in classes]
    """
    after = f"""
        app.test_client().get("/")
        app.extensions["gossip"].get()
        changed = [dict(vars(each)) != old for each, old in zip(classes, before)]
        assert changed == [False] + [{patch is None}] * 4, changed
    """
    run(FLASK, before, INIT_APP, after)


@pytest.mark.slow
def test_werkzeugs_server_starts_a_node_that_was_made_before_its_import(run):
    program = """
        import gossip, socketserver
        node = gossip.ProcessNode()
        import flask

        def serve_forever(server, **_):
            assert node._runner.lazy.used
            print("served", file=__import__("sys").stderr)

        socketserver.BaseServer.serve_forever = serve_forever
        flask.Flask("shop").run(port=0)
    """
    assert "served" in run(program)


@pytest.mark.slow
def test_gunicorns_master_is_no_member_and_outlives_a_replacement_that_cannot_start(run):
    need("gunicorn")
    program = """
        import os, pathlib, signal, sys
        from gunicorn.app.base import BaseApplication

        key = pathlib.Path("key")
        key.write_text(text := "A" * 43 + "=")
        app.config["GOSSIP_KEY_FILE"] = "key"

        def post_fork(server, worker):
            # The first worker ends at once, the second has no key, and the third ends the server.
            key.unlink() if worker.age == 2 else key.write_text(text)

            def run():
                members = app.extensions["gossip"].get().members()
                print(f"worker {worker.age} knows {len(members)}", file=sys.stderr)
                if worker.age > 1:
                    os.kill(worker.ppid, signal.SIGTERM)

            worker.run = run

        class Server(BaseApplication):
            def load_config(self):
                self.cfg.set("bind", "unix:socket"), self.cfg.set("timeout", 0)
                self.cfg.set("post_fork", post_fork), self.cfg.set("preload_app", True)
                if "control_socket_disable" in self.cfg.settings:
                    self.cfg.set("control_socket_disable", True)

            def load(self):
                app.extensions["gossip"].get()  # as a call at import time does
                return app
    """
    log = run(FLASK, program, INIT_APP, "Server().run()")
    assert "cannot start its node" in log
    assert [f"worker {age} knows 1" in log for age in (1, 2, 3)] == [True, False, True]


@pytest.mark.slow
@pytest.mark.parametrize("scope", ["", "shop"])
def test_a_service_in_django_does_not_start_with_the_default_prefix(run, tmp_path, scope):
    need("gunicorn")
    (tmp_path / "urls.py").write_text("urlpatterns = []")
    (tmp_path / "project.py").write_text(DJANGO)
    first = f"import os; os.environ.update(GOSSIP_SERVICE='shop', GOSSIP_TOPIC_SCOPE={scope!r})"
    server = """
        import signal, sys
        from django.core.wsgi import get_wsgi_application
        from gunicorn.app.base import BaseApplication

        def post_fork(server, worker):
            def run():
                print("it serves")
                os.kill(worker.ppid, signal.SIGTERM)

            worker.run = run

        class Server(BaseApplication):
            def load_config(self):
                self.cfg.set("bind", "127.0.0.1:0"), self.cfg.set("post_fork", post_fork)
                self.cfg.set("errorlog", "log")
                if "control_socket_disable" in self.cfg.settings:
                    self.cfg.set("control_socket_disable", True)

            def load(self):
                import project
                return get_wsgi_application()

        sys.stdout = sys.stderr = open("log", "a", buffering=1)
        master = os.getpid()
        try:
            Server().run()
        except SystemExit:
            if os.getpid() != master:
                raise
    """
    run(first, server)
    log = (tmp_path / "log").read_text()
    assert ("it serves" in log, '"prefix": "asgi"' in log) == (bool(scope), not scope), log


def test_a_child_of_multiprocessing_leaves(run):
    program = """
        import multiprocessing
        from gossip.contrib.flask import node

        events = node.get().events(gossip.MemberLeft, gossip.MemberFailed, snapshot=False)
        child = multiprocessing.get_context("fork").Process(target=lambda: node.get().wait_for(2))
        child.start()
        assert isinstance(next(iter(events)), gossip.MemberLeft)
        child.join()
    """
    patient = "app.config.update(GOSSIP_PROBE_INTERVAL=60, GOSSIP_PROBE_TIMEOUT=30)"
    run(FLASK, patient, INIT_APP, program)


@pytest.mark.slow
def test_djangos_deploy_check_asks_for_a_key(run):
    program = """
        from django.core import checks

        def warns(**options):
            found = checks.run_checks(tags=[checks.Tags.security], **options)
            return "gossip.W001" in [each.id for each in found]

        settings.SECRET_KEY = "secret"
        assert warns(include_deployment_checks=True) and not warns()
        settings.GOSSIP_KEY_FILE = "key"
        assert not warns(include_deployment_checks=True)
    """
    run(DJANGO, program)


def test_each_application_of_a_test_of_flask_gets_a_new_node_and_is_the_context(run):
    program = """
        import contextlib
        from gossip.contrib.flask import init_app, node

        @site.function(timeout=100)
        async def name(key: int) -> str:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(asyncio.Event().wait(), 0.001)
            return flask.current_app.name

        nodes = []
        for app in flask.Flask("first"), flask.Flask("second"), flask.Flask("third"):
            app.testing = True
            init_app(app, site)
            assert name.at_owner(1) == app.name
            assert node.get() not in nodes
            nodes.append(node.get())
        with contextlib.suppress(gossip.WrongTypeError):
            init_app(site)
            raise AssertionError("an app was taken for a Flask application")
    """
    run(FLASK, program)


@pytest.mark.slow
def test_under_gevent_the_nodes_thread_wakes_callers_and_greenlets_that_wait_to_log(run):
    need("gevent")
    patch = """
        from _thread import allocate_lock
        from gevent import monkey
        may_return = allocate_lock()
        monkey.patch_all()
    """
    program = """
        import gevent, logging
        hub, is_logging = gevent.get_hub(), gevent.event.Event()

        class Slow(logging.Handler):
            def emit(self, record):
                if record.msg == "on the node's thread":
                    hub.loop.run_callback_threadsafe(is_logging.set)
                    may_return.acquire()

        (log := logging.getLogger("shop")).addHandler(Slow())

        @site.function(timeout=100)
        async def logs(key: int) -> int:
            log.error("on the node's thread")
            return key

        app.test_client().get("/")
        may_return.acquire()
        call = gevent.spawn(logs.at_owner, 7)
        assert is_logging.wait(100)
        waiter = gevent.spawn(log.error, "in a greenlet")
        gevent.idle()
        assert not waiter.ready()
        may_return.release()
        assert (call.get(timeout=100), waiter.get(timeout=100)) == (7, None)
    """
    run(patch, FLASK, INIT_APP, program)


PRICES = """
sql("create table prices (cents)")
sql("insert into prices values (300)")

@site.cache(ttl=3600, timeout=100)
def price(item: int) -> int:
    return sql("select cents from prices")[0][0]

def save(cents, drop=lambda: price.drop(1)):
    sql(f"update prices set cents = {cents}")
    drop()
    price.get(1)  # in a transaction, this caches the old row

def drops():
    return node.get().stats().apps["site"]["cache"]["price"]["drops_total"]
"""


@pytest.mark.slow
def test_a_drop_in_a_transaction_is_repeated_before_the_callbacks_of_the_program(run):
    program = """
        from contextlib import suppress

        seen = []
        with suppress(ZeroDivisionError), transaction.atomic():
            transaction.on_commit(lambda: seen.append(price.get(1)))
            transaction.on_commit(lambda: 1 / 0)
            with transaction.atomic():  # the rollback discards the first callback of the cache
                save(1)
                transaction.set_rollback(True)
            with transaction.atomic():
                save(350)
            assert price.get(1) == 300
        assert seen == [350]

        other = site.cache(ttl=60)(lambda: None)
        with transaction.atomic():
            other.drop()
            save(400, price.clear)
        assert price.get(1) == 400
    """
    run(DJANGO, PRICES, program)


@pytest.mark.slow
def test_an_awaited_drop_below_a_transaction_is_repeated_and_waits_for_no_thread(run):
    program = """
        from asgiref.sync import async_to_sync

        def drop_on(loop):  # Django's thread waits for the drop
            asyncio.run_coroutine_threadsafe(price.aio.drop(1), loop).result(60)

        async def through_sync_code():
            await sync_to_async(drop_on)(asyncio.get_running_loop())

        async def directly():
            await price.aio.drop(1)

        before = 300
        for cents, drop in (350, directly), (400, price.aio.clear):
            with transaction.atomic():
                save(cents, async_to_sync(drop))
                assert price.get(1) == before
            assert price.get(1) == (before := cents)
        async_to_sync(through_sync_code)()
    """
    run(DJANGO, PRICES, program)


@pytest.mark.slow
def test_only_a_commit_repeats_a_drop_and_only_once_for_each_key(run):
    program = """
        save(350)
        with transaction.atomic():
            transaction.on_commit(lambda: price.drop(1))
        with transaction.atomic():
            save(1)
            transaction.set_rollback(True)
        assert (drops(), price.get(1)) == (3, 350)

        with transaction.atomic():
            for number in range(500):
                price.drop(number % 250)
            assert len(connection.run_on_commit) == 1
        assert drops() == 3 + 500 + 250
    """
    run(DJANGO, PRICES, program)


@pytest.mark.slow
def test_a_repeated_drop_that_fails_is_logged_and_skips_no_callback(run):
    program = """
        from gossip._app.cache.feature import Caches

        sent = []
        seen = []

        async def time_out(self, spec, key, late):
            sent.append(key)
            return gossip.TimeoutExpired("web-2 did not confirm")

        with transaction.atomic():
            transaction.on_commit(lambda: seen.extend(map(price.get, range(250))))
            save(350)
            for item in range(250):
                price.drop(item)
                price.get(item)
            Caches._deliver = time_out
        assert seen == [350] * 250
        assert len(sent) == 250
    """
    assert run(DJANGO, PRICES, program).count("after the commit: web-2 did not confirm") == 1


@pytest.mark.slow
@pytest.mark.parametrize("name", ["run_on_commit", "renamed"])
def test_a_drop_is_repeated_also_if_django_changes_its_list_of_callbacks(run, name):
    program = f"""
        entries = []
        connection.on_commit = lambda callback: entries.append(dict(callback=callback))
        connection.run_and_clear_commit_hooks = lambda: [each["callback"]() for each in entries]
        del connection.run_on_commit
        connection.{name} = entries
        with transaction.atomic():
            save(350)
        assert price.get(1) == 350
    """
    run(DJANGO, PRICES, program)


@pytest.mark.slow
def test_a_test_case_of_django_counts_no_callback_for_a_drop(run):
    program = """
        import unittest
        from django.test import TestCase, utils

        class Shop(TestCase):
            def test_save(self):
                with self.captureOnCommitCallbacks() as callbacks, transaction.atomic():
                    save(350)
                assert (callbacks, price.get(1)) == ([], 350)

        utils.setup_test_environment()
        unittest.main()
    """
    assert "Ran 1 test" in run(DJANGO, PRICES, program)
