"""Background tasks are started through `gossip/_io/tasks.py`, which reports their errors."""

import re

from . import rules
from .source_tree import assert_none, package

BARE = re.compile(r"\b(?:create_task|ensure_future)\b")

# These files await the tasks that they start, or read the errors of those tasks themselves.
AWAITED = re.compile(
    r"gossip/(?:_io/(?:tasks|loop_call)|_virtual/(?:process_scheduler|world)"
    r"|_host/long_start|cli/(?:connect|demo/\w+)|mesh/(?:local_credentials|sockets)"
    r"|consensus/(?:blocking|engine_process|group)"
    r"|_runtime/(?:remote/remote_probe|drivers/(?:loop_thread|streams))"
    r"|_runtime/join/(?:joiner|direct_leave|local_join|retry_join)"
    r"|servers/http/(?:endpoints/(?:failover|snapshot)|wan/(?:connection_pool|forwarder)))\.py"
)


def test_no_background_task_is_started_bare() -> None:
    files = ((path, text) for path, text in package() if not AWAITED.fullmatch(path))
    assert_none(fault for item in files for fault in rules.matches(BARE, *item))


def test_only_the_wrapper_and_virtual_time_use_the_shield_of_asyncio() -> None:
    shield = re.compile(r"asyncio\.shield(?!`)")
    users = {path for path, text in package() if shield.search(text)}
    assert users == {"gossip/_io/tasks.py", "gossip/_virtual/stdlib_patches.py"}
