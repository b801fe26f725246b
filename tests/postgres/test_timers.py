"""The recipe of timers under real servers, through a reload, a `kill -9`, a restart of the database
and a stop of all workers: every hold ends, none ends early, and no booked seat is released."""

import json
import os
import signal
import subprocess
import sys
import time
import urllib.request
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

import gossip
from tests.postgres.shops import SECONDS_MAX, eventually
from tests.support.manual import block
from tests.support.nodes import own_loopback
from tests.support.processes import need, running

pytestmark = pytest.mark.sockets

WORKERS, SEATS, HOLD_SECONDS = 3, 18, 5

FASTAPI = """
async def notify(user, seat):
    record(seat)

@app.post("/workers")
async def workers():
    return parts(await inventory.at_all())
"""
BLOCKING = """
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

import gossip.blocking

@dataclass
class Hold:
    user: str
    until: datetime | None

site = gossip.blocking.App("seats")
holds = gossip.Entries[str, Hold]()

def notify(user: str, seat: str) -> None:
    print(f"{user} has lost seat {seat}")

@site.function(handover=holds, serial=True)
def hold(seat: str, user: str) -> bool:
    if seat in holds:
        return False
    holds[seat] = Hold(user, datetime.now(UTC) + timedelta(minutes=10))
    return True

@site.function(handover=holds, serial=True)
def book(seat: str, user: str) -> bool:
    if seat not in holds or holds[seat].user != user:
        return False
    holds[seat].until = None
    return True

@site.function(handover=holds, serial=True, due=lambda hold: hold.until)
def release(seat: str) -> None:
    notify(holds[seat].user, seat)
    del holds[seat]
"""
DJANGO = """
from django.http import JsonResponse
from django.urls import path

def notify(user, seat):
    record(seat)

def view(call):
    return lambda request, **words: JsonResponse(call(**words, **request.GET.dict()), safe=False)

urlpatterns = [
    path("seats/<seat>/hold", view(hold.at_owner)),
    path("seats/<seat>/book", view(book.at_owner)),
    path("workers", view(lambda: parts(inventory.at_all()))),
]
"""
WITNESS = """
import os

def record(seat):
    is_due = holds[seat].until is not None and holds[seat].until <= datetime.now(UTC)
    with open("released", "a") as file:
        file.write(f"{seat} {is_due}\\n")

@site.function()
async def inventory() -> tuple[int, dict[str, bool]]:
    return os.getpid(), {seat: hold.until is None for seat, hold in dict(holds).items()}

def parts(found):
    return [each for each in found.values() if isinstance(each, tuple)]
"""
SETTINGS = """
SECRET_KEY, ALLOWED_HOSTS, ROOT_URLCONF = "test", ["*"], "seats"
INSTALLED_APPS = ["gossip.contrib.django"]
"""
COMMANDS = {
    "uvicorn": f"uvicorn --host HOST --workers {WORKERS} --timeout-worker-healthcheck 300 "
    "seats:app",
    "django": f"gunicorn --bind HOST:8000 --workers {WORKERS} --timeout 300 --graceful-timeout 300 "
    "django.core.wsgi:get_wsgi_application()",
}


class Site:
    """Attributes:
    seats: whether each seat that was held is booked.
    """

    def __init__(self, kind, folder, store, stack):
        self._folder, self._stack, self._host = folder, stack, own_loopback()
        self._command = COMMANDS[kind].replace("HOST", self._host).split()
        if kind == "django":
            source = BLOCKING + WITNESS + DJANGO
        else:
            source = block("docs/recipes/timers.md", "FastAPI(") + WITNESS + FASTAPI
        (folder / "seats.py").write_text(source.replace("minutes=10", f"seconds={HOLD_SECONDS}"))
        (folder / "settings.py").write_text(SETTINGS)
        (folder / "released").touch()
        self._environment = os.environ | {
            "PYTHONPATH": f"{Path(gossip.__file__).parents[1]}:{folder}",
            "HOME": str(folder),
            "DJANGO_SETTINGS_MODULE": "settings",
            "GOSSIP_BIND": self._host,
            "GOSSIP_LABEL": "seats",
            "GOSSIP_STORE": store,
        }
        self.seats, self.last_held_at = {}, 0.0

    def start(self):
        server = running(
            *(sys.executable, "-m", *self._command),
            cwd=self._folder,
            env=self._environment,
            stdout=self._stack.enter_context((self._folder / "log").open("a")),
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        self.server = self._stack.enter_context(server)

    def post(self, path):
        """Returns None after an error."""
        request = urllib.request.Request(f"http://{self._host}:8000{path}", method="POST")
        with suppress(OSError), urllib.request.urlopen(request, timeout=SECONDS_MAX) as response:
            return json.load(response)

    def workers(self, without=()):
        """Waits for all workers, and returns their PIDs."""

        def find():
            pids = {pid for pid, _ in self.post("/workers") or ()}
            return len(pids) == WORKERS and pids.isdisjoint(without) and pids

        return eventually(find)

    def hold_seats(self):
        """Books every third seat."""
        for number in range(len(self.seats), len(self.seats) + SEATS):
            assert self.post(f"/seats/s{number}/hold?user=ada") is True
            self.last_held_at = time.time()
            is_booked = number % 3 == 0 and self.post(f"/seats/s{number}/book?user=ada")
            assert is_booked is not None
            self.seats[f"s{number}"] = is_booked

    def wait_until_all_are_due(self):
        eventually(lambda: time.time() > self.last_held_at + HOLD_SECONDS)

    def releases(self):
        return [line.split() for line in (self._folder / "released").read_text().splitlines()]

    def check(self):
        """Sends no request until all holds have ended, because a call would load entries."""
        booked = {seat for seat, is_booked in self.seats.items() if is_booked}
        ended = self.seats.keys() - booked
        eventually(lambda: {seat for seat, _ in self.releases()} >= ended)

        def kept():
            return {each for _, part in self.post("/workers") or () for each in part.items()}

        eventually(lambda: kept() == {(seat, True) for seat in booked})
        assert {tuple(each) for each in self.releases()} == {(seat, "True") for seat in ended}


@pytest.fixture(params=COMMANDS)
def site(request, tmp_path, postgres, database):
    need("django", "fastapi", "gunicorn", "uvicorn")
    with ExitStack() as stack:
        yield Site(request.param, tmp_path, postgres.url_of(database), stack)
        print((tmp_path / "log").read_text())  # pytest shows it if the test has failed


def test_every_hold_ends_and_no_booked_seat_is_released(site, postgres):
    site.start()
    pids = site.workers()

    site.hold_seats()
    site.server.send_signal(signal.SIGHUP)
    pids = site.workers(without=pids)
    site.check()
    assert len(site.releases()) == list(site.seats.values()).count(False)  # none was repeated

    site.hold_seats()
    os.kill(killed := min(pids), signal.SIGKILL)
    site.check()
    site.workers(without=[killed])

    site.hold_seats()
    postgres.stop()
    site.wait_until_all_are_due()
    postgres.start()
    site.check()

    site.hold_seats()
    site.server.terminate()
    site.server.wait(SECONDS_MAX)
    site.wait_until_all_are_due()
    site.start()
    site.check()
    assert any(site.seats.values())
