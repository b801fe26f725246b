"""A private PostgreSQL server and PgBouncer, from Debian's packages. All methods block."""

import itertools
import secrets
import shutil
import signal
import socket
import subprocess
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path

from tests.interop.lab.postgres import POSTGRES
from tests.support.waiting import stall

PASSWORD = "s3cret-pa55"
SECONDS_MAX = 120
OTHERS = "FROM pg_stat_activity WHERE application_name = 'gossip' AND datname = current_database()"
TWO_CONNECTIONS = "[pgbouncer]\npool_mode = transaction\ndefault_pool_size = 2"
NO_ROOT = ["unshare", "--user", "--map-user=1000", "--map-group=1000"]  # both refuse root


def free_port():
    """Below the ports that the system gives out, so that it stays free while a server is down."""
    while True:
        with socket.socket() as free, suppress(OSError):
            free.bind(("127.0.0.1", port := 20000 + secrets.randbelow(10000)))
            return port


class Server:
    """A program that listens at `port`, and on a Unix socket in `folder`."""

    def __init__(self, prefix=()):
        self.port, self.process, self._prefix = free_port(), None, [*prefix]
        self._stack = ExitStack()

    def __enter__(self):
        self.folder = Path(self._stack.enter_context(tempfile.TemporaryDirectory(prefix="pg")))
        self._stack.callback(self.crash)
        try:
            self._set_up()
            self.start()
        except BaseException:
            self._stack.close()
            raise
        return self

    def __exit__(self, *error):
        self._stack.close()

    def _run(self, *command):
        log = self.folder / "log"
        with log.open("w") as file:
            self.process = subprocess.Popen(
                [*self._prefix, *NO_ROOT, *map(str, command)], stdout=file, stderr=file
            )
        ready = [POSTGRES / "pg_isready", "-q", "-h", self.folder, "-p", str(self.port)]
        for _ in range(SECONDS_MAX * 10):
            assert self.process.poll() is None, log.read_text()
            if subprocess.run([*ready, "-U", "postgres"]).returncode == 0:
                return
            stall(0.1)
        raise AssertionError(log.read_text())

    def _end(self, number):
        if self.process is not None:
            self.process.send_signal(number)
            self.process.wait(SECONDS_MAX)
            self.process = None


class Postgres(Server):
    """`with Postgres() as server` runs a server with the superuser `postgres`.

    Args:
        host: the address at which it listens.
        prefix: a command that runs the server elsewhere, as `nsenter --net=...` does.
        primary: makes the server a standby of this one.

    Attributes:
        url: of the database `postgres`, by TCP and with `PASSWORD`.
        socket_url: of the same database, by a Unix socket, which all network namespaces reach.
    """

    def __init__(self, host="127.0.0.1", prefix=(), primary=None):
        super().__init__(prefix)
        self.host, self._primary, self._numbers = host, primary, itertools.count()
        self.url = self.url_of("postgres")

    @property
    def socket_url(self):
        return f"postgresql://postgres@/postgres?host={self.folder}&port={self.port}"

    def url_of(self, database, user="postgres", password=PASSWORD):
        return f"postgresql://{user}:{password}@{self.host}:{self.port}/{database}"

    def new_database(self):
        """Returns the name of an empty database."""
        self.sql(f"CREATE DATABASE {(name := f'site{next(self._numbers)}')}")
        return name

    def sql(self, text, database="postgres"):
        command = POSTGRES / "psql", "-X", *self._client(), "-d", database, "-Atc", text
        return _output(*command).strip()

    def start(self):
        # Without fsync, a crash of the server still loses no commit; only one of the machine would.
        options = "-h", self.host, "-p", self.port, "-k", self.folder, "-F", "-B", "16MB"
        self._run(POSTGRES / "postgres", "-D", self.folder / "data", *options)

    def stop(self):
        self._end(signal.SIGINT)

    def crash(self):
        """Ends all processes at once. The next start replays the write-ahead log."""
        self._end(signal.SIGQUIT)

    def _client(self):
        return "-h", self.folder, "-p", self.port, "-U", "postgres"

    def _set_up(self):
        assert POSTGRES, "PostgreSQL is not installed: run tests/interop/peers/postgres.sh"
        data = self.folder / "data"
        if self._primary is not None:
            copy = "-D", data, "--no-sync", "--checkpoint=fast", "--write-recovery-conf"
            _output(POSTGRES / "pg_basebackup", *self._primary._client(), *copy)
            return
        (self.folder / "password").write_text(PASSWORD)
        options = "--no-sync", "--no-locale", "-E", "UTF8", f"--pwfile={self.folder}/password"
        _output(*NO_ROOT, POSTGRES / "initdb", *options, "-U", "postgres", data)
        rules = "local all all trust", "local replication all trust", "host all all all md5"
        (data / "pg_hba.conf").write_text("\n".join(rules))


class PgBouncer(Server):
    """Pools the connections to a server by transaction, with two of them for each database.
    `settings` begins the section `[pgbouncer]`, and may choose another size."""

    def __init__(self, server, settings=TWO_CONNECTIONS, prefix=()):
        super().__init__(prefix)
        self._server, self._settings = server, settings

    def url_of(self, database):
        return f"postgresql://postgres@127.0.0.1:{self.port}/{database}"

    def start(self):
        program = shutil.which("pgbouncer") or "/usr/sbin/pgbouncer"
        self._run(program, self.folder / "pgbouncer.ini")

    def crash(self):
        self._end(signal.SIGKILL)

    def _set_up(self):
        (self.folder / "pgbouncer.ini").write_text(
            f"[databases]\n* = host={self._server.folder} port={self._server.port} user=postgres\n"
            f"{self._settings}\nlisten_addr = 127.0.0.1\nlisten_port = {self.port}\n"
            f"unix_socket_dir = {self.folder}\nauth_type = any\nserver_round_robin = 1\n"
        )


def _output(*command):
    done = subprocess.run([*map(str, command)], capture_output=True, text=True, cwd="/")
    assert done.returncode == 0, done.stderr
    return done.stdout
