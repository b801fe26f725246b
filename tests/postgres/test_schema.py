"""The schema that the manual gives the store keeps it away from the rest of the site."""

import subprocess

import psycopg
import sqlalchemy
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from click.testing import CliRunner

from gossip.cli.main import main
from tests.interop.lab.postgres import POSTGRES
from tests.support.manual import block
from tests.support.postgres import PASSWORD
from tests.support.store_suite import Stores

SITE = f"""
CREATE ROLE anon;
CREATE ROLE site LOGIN CREATEROLE PASSWORD '{PASSWORD}';
ALTER DATABASE {{}} OWNER TO site;
ALTER DEFAULT PRIVILEGES FOR ROLE site IN SCHEMA public GRANT ALL ON TABLES TO anon
"""
EXPOSED = """
SELECT count(*) FROM pg_class
WHERE relname = 'gossip_store' AND has_table_privilege('anon', oid, 'SELECT')
"""


def migration(url, **options):
    """What Alembic's autogenerate would do for a site without models."""
    engine = sqlalchemy.create_engine(
        url.replace("://", "+psycopg://"), poolclass=sqlalchemy.NullPool
    )
    with engine.connect() as connection:
        context = MigrationContext.configure(connection, opts=options)
        return [kind for kind, _ in compare_metadata(context, sqlalchemy.MetaData())]


async def test_in_its_own_schema_neither_alembic_nor_default_grants_reach_the_store(
    postgres, database
):
    postgres.sql(SITE.format(database), database)
    site = postgres.url_of(database, "site")
    async with Stores(site) as connect:
        await (await connect()).swap("s", b"k", 0, b"v")
    assert (migration(site), postgres.sql(EXPOSED, database)) == (["remove_table"], "1")

    own = postgres.url_of(database, "gossip", "choose-one")
    with psycopg.connect(site, autocommit=True) as owner:  # no superuser, as at a provider
        owner.execute(block("docs/store.md", "CREATE SCHEMA"))
        assert CliRunner().invoke(main, ["store", "copy", site, own]).exit_code == 0
        owner.execute("DROP TABLE gossip_store")
    async with Stores(own) as connect:
        assert (await (await connect()).get("s", b"k")).value == b"v"
    assert (migration(site), postgres.sql(EXPOSED, database)) == ([], "0")
    assert migration(site, include_schemas=True) == ["remove_table"]
    assert not migration(site, include_schemas=True, include_name=lambda name, *_: name != "gossip")
    dump = subprocess.check_output([POSTGRES / "pg_dump", "--table", "gossip_store", own])
    assert b"COPY gossip.gossip_store" in dump
