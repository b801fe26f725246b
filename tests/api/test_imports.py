"""What is loaded by `import gossip`, and by the first use of it, in an interpreter of its own."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

import gossip

ROOT = Path(gossip.__file__).parents[1]
BELOW_THE_LIBRARY = ("agent", "catalog", "cli", "consensus", "contrib", "rpc", "servers")

ALWAYS_INSTALLED = (
    *("gossip", "gossip_command", "click", "rich", "markdown_it", "mdurl", "pygments"),
    *("cryptography", "_cffi_backend", "cffi", "pycparser", "msgpack", "xxhash"),
)
"""What `pip install .` brings along, without an extra."""


def output_of(program: str) -> set[str]:
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, check=True
    )
    return set(done.stdout.split())


def loaded(program: str) -> set[str]:
    """The modules that are there when the program has run."""
    return output_of(f"{program}; import sys; print(*sys.modules)")


def test_the_import_alone_loads_the_core_and_nothing_else() -> None:
    modules = loaded("import gossip")
    ours = {name for name in modules if name.startswith("gossip")}
    assert ours == {
        "gossip",
        "gossip._core",
        "gossip._host",
        "gossip._host.interpreter_exit",
        "gossip._host.preloading",
    }
    assert not modules & {"click", "rich", "fastapi", "prometheus_client"}


@pytest.mark.slow
def test_a_node_needs_nothing_of_what_is_built_on_the_library() -> None:
    modules = loaded("import gossip; gossip.Node")
    rooms = {name.split(".")[1] for name in modules if name.startswith("gossip.")}
    assert not rooms & {*BELOW_THE_LIBRARY, "blocking", "sim", "_topics", "_tls"}
    assert "memberlist" in rooms


@pytest.mark.slow
def test_a_name_loads_its_own_module_and_not_what_other_names_need() -> None:
    modules = loaded("import gossip; gossip.Memberlist")
    assert not modules & {"gossip.node", "gossip.node_config", "gossip.ring", "msgpack", "xxhash"}
    assert not [name for name in modules if name.startswith("gossip._serf")]
    assert not loaded("import gossip; gossip.Member") & {"asyncio", "gossip.memberlist"}


@pytest.mark.slow
def test_services_need_no_raft_client() -> None:
    modules = loaded("import gossip.catalog")
    assert "gossip.catalog.kv" in modules
    assert not [name for name in modules if name.startswith("gossip.consensus")]


@pytest.mark.slow
def test_a_command_that_asks_an_agent_loads_neither_catalogue_nor_consensus() -> None:
    rooms = {
        name.split(".")[1] for name in loaded("import gossip.cli.members") if "gossip." in name
    }
    assert "rpc" in rooms
    assert not rooms & {"catalog", "consensus", "servers"}


@pytest.mark.slow
def test_a_module_is_loaded_when_it_is_named() -> None:
    named = "import gossip; gossip.blocking.Node; gossip.contrib"
    assert {"gossip.blocking.node", "gossip.contrib"} <= loaded(named)


@pytest.mark.slow
def test_nodes_and_commands_need_no_package_of_an_extra() -> None:
    program = f"""
import importlib.metadata, inspect, sys
for name in importlib.metadata.packages_distributions():
    if name not in {ALWAYS_INSTALLED}: sys.modules[name] = None
import gossip, gossip.cli.main
gossip.Node("a", bind="127.0.0.1:0")
print(*dict(inspect.getmembers(gossip.Member)))
"""
    assert "as_dict" in output_of(program)


@pytest.mark.slow
def test_the_engine_of_patterns_is_loaded_by_a_node_and_not_with_its_first_query() -> None:
    pytest.importorskip("re2")
    node = "gossip.{}('a', bind='127.0.0.1:0')"
    assert "re2" not in loaded("import gossip; " + node.format("Memberlist"))
    assert "re2" in loaded("import gossip; " + node.format("Node"))


def test_every_public_name_is_there_and_a_wrong_one_is_not() -> None:
    names = gossip.__all__
    assert {"Node", "Memberlist", "blocking"} <= set(names) <= set(dir(gossip))
    assert all(hasattr(gossip, name) for name in names)
    assert not hasattr(gossip, "Knot")
    assert not hasattr(gossip, "_hidden")


def test_type_checkers_find_each_name_in_the_module_that_a_program_loads() -> None:
    text = (ROOT / "gossip/_api.py").read_text()
    shown = re.findall(r"^from (\S+) import (\w+) as \2$", text, re.M)
    assert {name: module for module, name in shown} == gossip._modules_by_name()


@pytest.mark.slow
@pytest.mark.parametrize("on_disk", [True, False])
def test_the_public_names_are_found_under_an_import_hook(on_disk) -> None:
    program = f"""
import importlib.machinery, sys, gossip
find = importlib.machinery.PathFinder.find_spec

class Hook:
    def find_spec(self, name, path, target=None):
        if name == "gossip._api":
            self.real = find(name, path).loader
            return importlib.machinery.ModuleSpec(name, self)
    def create_module(self, spec): return None
    def exec_module(self, module): self.real.exec_module(module)

sys.meta_path.insert(0, Hook())
if not {on_disk}:
    importlib.machinery.PathFinder.find_spec = (
        lambda name, *rest: None if name == "gossip._api" else find(name, *rest)
    )
print(gossip.Member.__name__, len(gossip.__all__))
"""
    assert output_of(program) == {"Member", str(len(gossip.__all__))}


@pytest.mark.slow
def test_handlers_of_the_exit_may_use_a_node_that_came_later() -> None:
    program = """
import atexit, gossip
def at_exit(): print(len(node.members()))
atexit.register(at_exit)
node = gossip.blocking.Node("a", bind="127.0.0.1:0", plaintext=True).start()
"""
    assert output_of(program) == {"1"}


def test_every_blocking_name_is_there_and_a_wrong_one_is_not() -> None:
    names = gossip.blocking.__all__
    assert {"Cache", "Limit", "Presence"} <= set(names) <= set(dir(gossip.blocking))
    found = [getattr(gossip.blocking, name).__name__.removeprefix("Blocking") for name in names]
    assert found == names
    assert not hasattr(gossip.blocking, "Knot")
