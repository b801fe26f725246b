"""What a node saves is in the file that it reads at its next start."""

import json
import os
import threading
from contextlib import chdir
from pathlib import Path

import pytest

import gossip
from gossip._runtime.diagnostics.packet_trace import TraceFile
from tests.support.nodes import SECONDS_MAX, blocking_node

KEY = bytes(range(32))
NEW_KEY = KEY[::-1]


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("keys").touch(0o600)
    Path("keys").write_text(json.dumps([gossip.encode_key(KEY)]))


def test_two_nodes_save_their_common_keyring_at_the_same_moment(monkeypatch):
    both_written, replace = threading.Barrier(2, timeout=SECONDS_MAX), os.replace

    def replace_together(source, target):
        both_written.wait()
        replace(source, target)

    with blocking_node("a", keyring_file="keys") as a, blocking_node("b", a, keyring_file="keys"):
        a.wait_for(2, timeout=SECONDS_MAX)
        with monkeypatch.context() as patch:
            patch.setattr(os, "replace", replace_together)
            a.keys.install(NEW_KEY, timeout=SECONDS_MAX)
    assert gossip.encode_key(NEW_KEY) in Path("keys").read_text()
    assert os.listdir() == ["keys"]


def test_a_failed_rename_leaves_no_file_with_keys():
    with blocking_node("a", keyring_file="keys") as a:
        Path("keys").unlink()
        Path("keys").mkdir()
        with pytest.raises(gossip.KeyQueryError):
            a.keys.install(NEW_KEY, timeout=SECONDS_MAX)
    assert os.listdir() == ["keys"]


def test_relative_paths_keep_their_meaning_after_a_change_of_directory():
    files = {"keyring_file": "keys", "state_path": "state", "snapshot_path": "snapshot"}
    Path("job").mkdir()
    with chdir("."), blocking_node("a", state=True, **files) as a:
        os.chdir("job")
        a.keys.install(NEW_KEY, timeout=SECONDS_MAX)
        a.state.shared["limit"] = b"50"
    assert os.listdir("job") == []
    with blocking_node("a", state=True, **files) as a:
        assert NEW_KEY in a.keyring.keys
        assert a.state.shared["limit"] == b"50"


def test_a_trace_rotates_in_its_own_directory(monkeypatch):
    monkeypatch.setattr("gossip._io.limits.TRACE_BYTES", 2)
    Path("job").mkdir()
    with TraceFile(Path("trace")) as trace, chdir("job"):
        trace.write(b"line")
    assert Path("trace.1").exists()
