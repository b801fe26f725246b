"""The example projects for Django and Flask work through each entry point, with PostgreSQL.

With GOSSIP_ALL_SERVERS=1, as in `ci/run long_frameworks`, each runs under every server.
"""

import os
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.postgres.shops import eventually, open_shop
from tests.support.processes import need

pytestmark = pytest.mark.sockets

GUNICORN = "gunicorn --bind HOST:8000 --workers 4 --timeout 300 --graceful-timeout 300"
UVICORN = "uvicorn --host HOST --workers 4 --timeout-worker-healthcheck 300"
UWSGI = "pyuwsgi --http-socket HOST:8000 --master --die-on-term --workers 4 --threads 2"
UWSGI += " --worker-reload-mercy 300 --touch-workers-reload README.md"
FLASK = "'shop:create_app()'"

SERVERS = {  # the command, the number of workers, and how it reloads
    "django-gunicorn": (f"{GUNICORN} shop.wsgi", 4, "signal"),
    "django-preload": (f"{GUNICORN} --preload shop.wsgi", 4, "signal"),
    "django-uwsgi": (f"{UWSGI} --module shop.wsgi", 4, "README.md"),
    "django-uvicorn": (f"{UVICORN} shop.asgi:application", 4, "signal"),
    "django-daphne": ("daphne --bind HOST shop.asgi:application", 1, None),
    "django-runserver": ("python manage.py runserver HOST:8000", 1, "source"),
    "flask-preload": (f"{GUNICORN} --preload {FLASK}", 4, "signal"),
    "flask-run": ("flask --app shop run --debug --host HOST --port 8000", 1, "source"),
}
MORE_SERVERS = {
    "django-uwsgi-lazy": (f"{UWSGI} --lazy-apps --wsgi-file shop/wsgi.py", 4, "README.md"),
    "django-gthread": (f"{GUNICORN} --threads 4 shop.wsgi", 4, "signal"),
    "django-uvicorn-worker": (
        f"{GUNICORN} --preload -k uvicorn.workers.UvicornWorker shop.asgi",
        4,
        "signal",
    ),
    "django-uvicorn-reload": ("uvicorn --host HOST --reload shop.asgi:application", 1, "source"),
    "flask-gunicorn": (f"{GUNICORN} {FLASK}", 4, "signal"),
    "flask-gevent": (f"{GUNICORN} -k gevent {FLASK}", 4, "signal"),
    "flask-uwsgi": (f"{UWSGI} --module {FLASK}", 4, "README.md"),
    "flask-uwsgi-lazy": (f"{UWSGI} --lazy-apps --module {FLASK}", 4, "README.md"),
    "flask-uvicorn": (f"{UVICORN} --interface wsgi --factory shop:create_app", 4, "signal"),
}
if os.environ.get("GOSSIP_ALL_SERVERS"):
    SERVERS |= MORE_SERVERS


@pytest.fixture
def shop(request, tmp_path, postgres, database):
    need("celery", "daphne", "django", "flask_limiter", "flask_sqlalchemy", "gunicorn", "pyuwsgi")
    with open_shop(request.param.partition("-")[0], tmp_path, postgres, database) as shop:
        shop.migrate()  # it drops cached values while no worker runs
        shop.set_price(300)
        yield shop


def prices(shop, name="tea"):
    """Asks several workers."""
    with ThreadPoolExecutor(8) as threads:
        return [*threads.map(lambda _: shop.http(f"/price/{name}"), range(16))]


def reload(shop, server, how, workers):
    if how == "signal":
        server.send_signal(signal.SIGHUP)
        return

    def has_stopped():
        if any(shop.statuses()[name] != "alive" for name in workers.values()):
            return True
        file.write_text(text)  # again, in case the reloader has not read the file's time yet
        return False

    file = shop.source if how == "source" else shop.folder / how
    text = file.read_text()
    eventually(has_stopped)


@pytest.mark.parametrize(
    ("shop", "name"), [(n, n) for n in SERVERS], indirect=["shop"], ids=SERVERS
)
def test_each_worker_is_one_member_through_a_restart_of_the_database_and_a_reload(
    shop, name, postgres
):
    command, count, reloads = SERVERS[name]
    server = shop.start(command)
    workers = shop.workers(count)
    eventually(lambda: shop.http("/members"))
    assert prices(shop) == [{"cents": 300}] * 16
    shop.set_price(350)
    assert prices(shop) == [{"cents": 350}] * 16

    postgres.stop()
    postgres.start()
    assert shop.sell_everywhere() == {name: pid for pid, name in workers.items()}
    assert prices(shop, "coffee") == [{"cents": None}] * 16

    answers = []
    eventually(lambda: answers.append(shop.http("/order/tea", "POST")) or answers[-1] == 429)
    assert 2 <= len(answers) <= 6
    assert {each["sold_by"] for each in answers[:-1]} <= workers.keys()
    assert shop.workers(count) == workers  # the storage of Flask-Limiter has added no member

    if reloads:
        reload(shop, server, reloads, workers)
        shop.workers(count, other_than=workers)
        assert eventually(lambda: shop.http("/price/tea")) == {"cents": 350}
    if reloads != "source":  # a reloader that is stopped kills its child
        shop.stop(server)
    assert {*shop.statuses().values()} == {"alive", "left"}
    assert "Traceback" not in shop.log()


@pytest.mark.parametrize("shop", ["django"], indirect=True)
def test_commands_and_celery_only_call_and_tests_have_a_pool_of_their_own(shop):
    before = shop.statuses()
    assert "gossip.W001" in shop.run("python manage.py check --deploy")
    assert "gossip.W001" not in shop.run("GOSSIP_KEY_FILE=key python manage.py check --deploy")
    assert shop.statuses() == before  # a command that does not use the app starts no node

    shop.start("daphne --bind HOST shop.asgi:application")
    [worker] = shop.workers(1)
    before = shop.statuses()
    assert "OK" in shop.run("python manage.py test --noinput")
    assert shop.statuses() == before

    queue = str(shop.folder.parent / "queue")
    os.mkdir(queue)
    options = dict.fromkeys(["data_folder_in", "data_folder_out", "control_folder"], queue)
    with (shop.folder / "shop/tasks.py").open("a") as tasks:
        tasks.write(
            f"app.conf.update(broker_url='filesystem://', broker_transport_options={options}"
        )
        tasks.write(f", result_backend='file://{queue}/..', worker_proc_alive_timeout=300)\n")
    quiet = "--without-gossip --without-mingle --without-heartbeat"
    celery = shop.start(f"celery --app shop.tasks worker --concurrency 2 {quiet}")
    program = "from shop.tasks import order; print(order.delay('tea').get())"
    assert shop.run(f'python -c "{program}"').split()[-1] == str(worker)
    eventually(lambda: len(shop.witness.alive()) == 3)  # of Celery, only the one that called
    assert [*shop.sell_everywhere().values()] == [worker]
    celery.terminate()
    shop.workers(1)
    assert {*shop.statuses().values()} == {"alive", "left"}


@pytest.mark.parametrize("shop", ["flask"], indirect=True)
def test_the_tests_of_the_flask_project_join_no_pool(shop):
    before = shop.statuses()
    assert "OK" in shop.run("python -m unittest shop_tests")
    assert shop.statuses() == before
