"""The throttle for Django REST framework. Django's settings are global, so it gets a process."""

import json
import subprocess
import sys

import pytest

from tests.support.manual import block
from tests.support.processes import need

pytestmark = [pytest.mark.slow, pytest.mark.sockets, pytest.mark.usefixtures("gossip_isolated")]

PROJECT = """
import json, logging, django
from django.conf import settings

settings.configure(
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "rest_framework"]
)
django.setup()

import gossip.blocking
from django.contrib.auth.models import User
from django.test import override_settings
from gossip.contrib.rest_framework import LimitThrottle
from rest_framework.response import Response
from rest_framework.test import APIRequestFactory, force_authenticate
from rest_framework.views import APIView

# the manual

class Unanswered(LimitThrottle):
    limit = (other := gossip.blocking.App("other")).limit("strict", 5, per=60, timeout=0.01)

class Lenient(LimitThrottle):
    limit = Unanswered.other.limit("lenient", 5, per=60, timeout=0.01, fail_open=True)

class OneKey(Logins):
    limit = Logins.limit.aio

    def get_key(self, request, view):
        return 0

class Wide(Logins):
    ipv6_prefix = 48

class OfInstance(Logins):
    def __init__(self):
        self.ipv6_prefix = 40

class View(APIView):
    def get(self, request):
        return Response()

def get(throttle=Logins, user=None, address="192.0.2.1", **headers):
    request = APIRequestFactory().get("/", REMOTE_ADDR=address, headers=headers)
    force_authenticate(request, user)
    return View.as_view(throttle_classes=[throttle])(request)

def six(request):
    return [request(number).status_code for number in range(6)]

def forwarded(number):
    return get(address="192.0.2.9", X_Forwarded_For=f"198.51.100.{number}")

class Warnings(logging.Handler):
    def emit(self, record):
        if "NUM_PROXIES" in record.getMessage():
            seen["warned after"].append([*seen][-1])

seen = {"warned after": []}
logging.getLogger("gossip").addHandler(Warnings())
with gossip.blocking.Node() as node, site.run(node), Unanswered.other.run(node, serve=False):
    seen["address"] = six(lambda n: get())
    seen["retry after"] = int(get()["Retry-After"])
    seen["addresses"] = six(lambda n: get(address=f"192.0.2.{100 + n}"))
    seen["network"] = six(lambda n: get(address=f"2001:db8::{n}"))
    seen["user"] = six(lambda n: get(user=User(pk=1), address=f"203.0.113.{n}"))
    seen["users"] = six(lambda n: get(user=User(pk=2 + n)))
    seen["own key"] = six(lambda n: get(OneKey, user=User(pk=2 + n), address=f"203.0.113.{n}"))
    seen["user's header"] = six(lambda n: get(user=User(pk=9), X_Forwarded_For="198.51.100.1"))
    with override_settings(REST_FRAMEWORK={"NUM_PROXIES": 0}):
        seen["no proxy"] = six(lambda n: get(address="192.0.2.8", X_Forwarded_For="198.51.100.1"))
    seen["forged header"] = six(forwarded)
    forwarded(7)
    with override_settings(REST_FRAMEWORK={"NUM_PROXIES": 1}):
        seen["proxy"] = six(forwarded)
    seen["declared prefixes"] = sorted(Logins.limit.aio._ipv6_prefixes - {None})
    for throttle in Logins, Wide, OfInstance:
        before = six(lambda n: get(throttle, address="2001:db8:7::1"))[-1]
        Logins.limit.clear("2001:db8:7::1")
        seen[f"clear of {throttle.__name__}"] = [
            before, get(throttle, address="2001:db8:7::1").status_code
        ]
    response = get(Unanswered)
    seen["no answer"] = [response.status_code, response["Retry-After"], get(Lenient).status_code]
    try:
        get(LimitThrottle)
    except TypeError as error:
        seen["no limit"] = str(error)
print(json.dumps(seen))
"""


def test_the_throttle_of_the_manual_counts_by_user_or_by_address(tmp_path):
    need("rest_framework")
    program = block("docs/recipes/limit-a-rate.md", "LimitThrottle")
    # On a busy machine the test may take longer than a minute.
    program = program.replace("per=60", "per=3600, timeout=60")
    (tmp_path / "project.py").write_text(PROJECT.replace("# the manual", program))
    seen = json.loads(subprocess.check_output([sys.executable, tmp_path / "project.py"]))
    assert 3000 < seen.pop("retry after") <= 3600
    one_client, six_clients = [200] * 5 + [429], [200] * 6
    assert seen == {
        **dict.fromkeys(["address", "network", "user", "own key", "forged header"], one_client),
        **dict.fromkeys(["user's header", "no proxy"], one_client),
        "warned after": ["no proxy"],
        **dict.fromkeys(["addresses", "users", "proxy"], six_clients),
        "declared prefixes": [48, 64],
        **{f"clear of {name}": [429, 200] for name in ("Logins", "Wide", "OfInstance")},
        "no answer": [503, "1", 200],
        "no limit": "LimitThrottle.limit must be the result of App.limit, not None",
    }
