import pytest

from gossip._store import postgres as engine
from tests.support.postgres import PgBouncer, Postgres


@pytest.fixture(autouse=True)
def no_statement_timeout(monkeypatch):
    """Tests hold locks while they wait, which can take long on an overloaded machine."""
    monkeypatch.setattr(engine, "_SESSION", f"{engine._SESSION}; SET statement_timeout = 0")


@pytest.fixture(scope="session")
def postgres():
    with Postgres() as server:
        yield server


@pytest.fixture(scope="module")
def pooler(postgres):
    with PgBouncer(postgres) as pooler:
        yield pooler


@pytest.fixture
def database(postgres):
    yield (name := postgres.new_database())
    postgres.sql(f"DROP DATABASE {name} (FORCE)")  # or the test of a standby would copy them all
