"""With default connection pools, the manual's shops serve a burst just after a price has expired.

Each request makes a query first, as a login does. The first requests of a burst then wait until
they hold the whole pool. So a view that keeps its connection always deadlocks with the load.
"""

import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import pytest

import gossip
from tests.support.manual import block
from tests.support.postgres import PASSWORD
from tests.support.processes import need, running
from tests.support.waiting import stall

pytestmark = [pytest.mark.sockets, pytest.mark.slow, pytest.mark.usefixtures("gossip_isolated")]

TTL = 1

LOGIN = """
import itertools, os, threading

size = int(os.environ["POOL_SIZE"])
requests = itertools.count()
barrier = threading.Barrier(size)

def fill_pool():
    if 1 <= next(requests) <= size:  # request 0 comes before the burst
        barrier.wait(120)

def middleware(view):
    from django.db import connection

    def log_in(request):
        connection.cursor().execute("select 1")
        fill_pool()
        return view(request)

    return log_in
"""
DJANGO_SETTINGS = """
import os
MIDDLEWARE += ["login.middleware"]
DATABASES["default"] = {
    "ENGINE": "django.db.backends.postgresql",
    "NAME": os.environ["PGDATABASE"],
    "OPTIONS": {"pool": True},
}
"""
FLASK_LOGIN = """
from login import fill_pool
app = create_app(SQLALCHEMY_DATABASE_URI="postgresql+psycopg://")

@app.before_request
def log_in():
    db.session.scalar(db.select(1))
    fill_pool()
"""
FASTAPI = """
from anyio import to_thread
from fastapi import Depends, FastAPI
from sqlalchemy import text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

import gossip
from gossip.contrib.fastapi import lifespan
from login import fill_pool

site = gossip.App("shop")
app = FastAPI(lifespan=lifespan(gossip.Node, site))
Session = async_sessionmaker(create_async_engine("postgresql+psycopg://"))

@site.cache(ttl=300)
async def price(name: str) -> int | None:
    async with Session() as session:
        return await session.scalar(text("select cents from product where name = :n"), {"n": name})

async def log_in():
    async with Session() as session:
        await session.scalar(text("select 1"))
        await to_thread.run_sync(fill_pool)
        yield session

@app.get("/price/{name}")
async def show_price(name: str, session=Depends(log_in)):
    await session.commit()
    return {"cents": await price.get(name)}
"""


def django_shop(folder):
    for command in "startproject mysite .", "startapp shop":
        subprocess.run([sys.executable, "-m", "django", *command.split()], cwd=folder, check=True)
    settings = (folder / "mysite/settings.py").read_text()
    settings += block("docs/django-flask.md", "# mysite/settings.py") + DJANGO_SETTINGS
    return {
        "mysite/settings.py": settings,
        "mysite/urls.py": block("docs/django-flask.md", "# mysite/urls.py"),
        "shop/models.py": block("docs/django-flask.md", "# shop/models.py"),
        "shop/shared.py": block("docs/django-flask.md", "# shop/shared.py"),
    }


def flask_shop(folder):
    return {"shop.py": block("docs/django-flask.md", "# shop.py") + FLASK_LOGIN}


def fastapi_shop(folder):
    return {"shop.py": FASTAPI}


@pytest.mark.parametrize(
    ("files", "table", "pool_size", "arguments"),
    [
        (django_shop, "shop_product", 4, "--threads 12 mysite.wsgi"),
        (flask_shop, "product", 15, "--threads 45 shop:app"),
        (fastapi_shop, "product", 15, "-k uvicorn.workers.UvicornWorker shop:app"),
    ],
    ids=["django", "flask", "fastapi"],
)
def test_a_burst_of_three_times_the_pool_fails_no_request(
    files, table, pool_size, arguments, tmp_path, postgres, database
):
    need("django", "flask_sqlalchemy", "greenlet", "gunicorn", "psycopg_pool")
    for name, text in (files(tmp_path) | {"login.py": LOGIN}).items():
        (tmp_path / name).write_text(text.replace("ttl=300", f"ttl={TTL}"))
    postgres.sql(f"CREATE TABLE {table} AS SELECT 'tea' AS name, 300 AS cents", database)
    environment = os.environ | {
        "PYTHONPATH": str(Path(gossip.__file__).parents[1]),
        "HOME": str(tmp_path),
        "XDG_RUNTIME_DIR": str(tmp_path),
        "POOL_SIZE": str(pool_size),
        "PGHOST": postgres.host,
        "PGPORT": str(postgres.port),
        "PGUSER": "postgres",
        "PGPASSWORD": PASSWORD,
        "PGDATABASE": database,
    }
    burst = 3 * pool_size
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,  # requests wait for the worker
        running(
            sys.executable,
            *f"-m gunicorn --timeout 300 --bind fd://{listener.fileno()} {arguments}".split(),
            cwd=tmp_path,
            env=environment,
            pass_fds=[listener.fileno()],
            start_new_session=True,
        ),
        httpx.Client(timeout=180, trust_env=False, headers={"Connection": "close"}) as client,
        ThreadPoolExecutor(burst) as threads,
    ):
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/price/tea"
        assert client.get(url).json() == {"cents": 300}
        postgres.sql(f"UPDATE {table} SET cents = 350", database)
        stall(TTL)
        responses = [*threads.map(client.get, [url] * burst)]
    assert [each.status_code for each in responses] == [200] * burst
    assert [each.json() for each in responses] == [{"cents": 350}] * burst
