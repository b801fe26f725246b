"""A service goes through the changes of docs/deploys.md under requests, rightly and wrongly."""

import itertools
import shutil
import signal
import threading
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest

from tests.app.deploy_steps import STEPS
from tests.app.versions import shop as version
from tests.postgres.shops import PATIENT, eventually, open_shop

pytestmark = pytest.mark.sockets

UVICORN = "uvicorn --host HOST --workers 2 --timeout-worker-healthcheck 60 shop:web"
GUNICORN = "gunicorn --bind HOST:8000 --workers 2 -k uvicorn.workers.UvicornWorker shop:web"
SERVICE = f"""
import functools, os
from fastapi import FastAPI
from gossip.contrib.fastapi import lifespan

@app.function(timeout=300)
async def sell(name: str) -> int:  # by this, `Shop` finds the workers
    return os.getpid()

node = functools.partial(gossip.Node, label="shop", **{PATIENT})
web = FastAPI(lifespan=lifespan(node, app))

@web.post("/convert")
async def convert_all():
    return [it and str(it) for it in (await convert.at_all(0)).values()]

@web.post("/{{user}}/{{n}}")
async def post(user: int, n: int):
    try:
        await write(user, n)
        return sorted(map(int, await read(user)))
    except gossip.UnavailableError as error:
        return str(error)
"""
ROLES = "Role = enum.Enum('Role', {!r})"
FIELDS = "items: list[int] = []; role: Role = Role(1)"
FIRST = version(types=ROLES.format("GUEST USER"), fields=FIELDS)
WRONG = {
    "removed=['items']": FIRST.replace("items", "lines"),
    "removed=['Role.USER=2']": FIRST.replace("GUEST USER", "GUEST ADMIN USER"),
    "serial=True": FIRST.replace("cart.items.append(n)", "await asyncio.sleep(0)"),
    "removed=['add()']": version(
        types=ROLES.format("GUEST USER"), fields=FIELDS, add="put", show="view"
    ),
}


class Service:
    def __init__(self, shop, command, store, source):
        self.shop, self.carts, self._numbers = shop, defaultdict(list), itertools.count()
        shop.source.write_text(source + SERVICE)
        self._server = shop.start(command, GOSSIP_STORE=store)
        self.workers = shop.workers(2)
        eventually(lambda: shop.http("/"))
        self.add(0)  # this entry keeps its first form until the end

    def add(self, user):
        self.carts[user].append(number := next(self._numbers))

        def post():
            # A stopping uvicorn closes a connection whose request it has not read yet.
            with suppress(ConnectionResetError):
                return self.shop.http(f"/{user}/{number}", "POST")

        assert eventually(post) == self.carts[user]  # so a request that ran twice fails

    def reload(self, source):
        self.shop.source.write_text(source + SERVICE)
        # Python takes a file of the same size and second for unchanged.
        shutil.rmtree(self.shop.folder / "__pycache__", ignore_errors=True)
        self._server.send_signal(signal.SIGHUP)

    def deploy(self, source):
        self.reload(source)
        self.workers = self.shop.workers(2, other_than=self.workers)

    @contextmanager
    def under_requests(self):
        done = threading.Event()

        def keep_adding():
            while not done.wait(0.1):
                for user in range(1, 6):
                    self.add(user)

        with ThreadPoolExecutor(1) as threads:
            load = threads.submit(keep_adding)
            try:
                yield
            finally:
                done.set()
            load.result()
        self.add(0)


@pytest.fixture
def start(tmp_path, postgres, database):
    with open_shop("flask", tmp_path, postgres, database) as shop:
        url = postgres.url_of(database)
        yield lambda command, source, stored: Service(shop, command, url if stored else "", source)


@pytest.mark.parametrize("change", STEPS)
def test_the_steps_lose_nothing(start, change):
    first, *later = STEPS[change]
    service = start(GUNICORN, first, stored=True)
    with service.under_requests():
        for source in later:
            service.deploy(source)
            if "def convert" in source:
                assert service.shop.http("/convert", "POST") == [None, None]


@pytest.mark.parametrize("stored", [True, False], ids=["store", "memory"])
def test_uvicorn_refuses_a_wrong_version_while_its_old_workers_serve(start, stored):
    service = start(UVICORN, FIRST, stored)
    with service.under_requests():
        for count, (advice, source) in enumerate(WRONG.items(), 1):
            service.reload(source)
            eventually(lambda n=count: service.shop.log().count("aborting the restart") == n)
            assert advice in service.shop.log()
    assert service.shop.workers(2) == service.workers


@pytest.mark.parametrize("stored", [True, False], ids=["store", "memory"])
def test_gunicorn_refuses_only_the_calls_of_a_wrong_version_and_keeps_the_entries(start, stored):
    service = start(GUNICORN, FIRST, stored)
    for advice, source in WRONG.items():
        service.deploy(source)
        assert advice in service.shop.http("/0/0", "POST")
    service.deploy(FIRST)
    service.add(0)
