"""Which stages the commands of ci/run choose. Each stage is replaced by one that logs its name."""

import re
import shutil
import subprocess

import pytest

from .source_tree import ROOT

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("git"), reason="ci/run needs git"),
]

STUBS = """
for name in $(compgen -A function stage_ | cut -c 7-); do
    eval "stage_$name() { echo $name >> build/ran; eval \\"\\${IN_$name:-}\\"; }"
done
checks=(docs) real_time=(pools) slow=(interop_short) release=(interop) long=(long_soak)
"""
RELEASE = ["docs", "gates", "sim", "interop", "long_soak"]


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Returns the stages that ran. The variable IN_sim is a command for the stage `sim`."""
    shutil.copytree(ROOT / "ci", tmp_path / "ci")
    monkeypatch.chdir(tmp_path)
    with open("ci/by_hand.sh", "a") as script:
        script.write(STUBS)
    shell("mkdir docs build; echo build > .gitignore; touch setup.py; git init -q; git add .")

    def stages(*arguments, code=0, **variables):
        (ran := tmp_path / "build/ran").write_text("")
        command = ["env", *map("=".join, variables.items()), "ci/run", *arguments]
        assert subprocess.run(command, start_new_session=True).returncode == code
        return [name for name in ran.read_text().split() if name not in ("install", "tools")]

    return stages


def shell(command):
    subprocess.run(command, shell=True, check=True)


@pytest.mark.parametrize(
    ("interruption", "code"), [("kill -KILL 0", -9), ("trap 'exit 2' INT; kill -INT 0", 130)]
)
def test_an_interrupted_release_resumes_at_its_stage(run, interruption, code):
    assert run("release", IN_sim=interruption, code=code) == RELEASE[:3]
    assert run("release") == RELEASE[2:]
    assert run("release") == []


def test_a_release_repeats_the_stages_whose_last_run_failed(run):
    assert run("release", IN_sim="false", code=1) == RELEASE
    run("docs", IN_docs="false", code=1)
    assert run("release") == ["docs", "sim"]


def test_a_change_of_the_source_repeats_all_and_one_of_the_manual_no_simulation(run):
    run("release")
    for change in "echo 1 > setup.py", "touch new.py", "rm setup.py":
        shell(change)
        assert run("release") == RELEASE, change
    for change in "touch docs/picture.svg", "echo >> ci/README.md":
        shell(change)
        assert run("release") == ["docs", "interop"], change
    shell("git add --all")
    assert run("release") == []


def test_a_stage_during_which_the_source_changes_has_not_passed(run):
    run("release", IN_interop="touch new.py", code=1)
    shell("rm new.py")
    assert run("release") == RELEASE[3:]


def test_other_compiler_flags_install_the_package_again(run):
    run("docs", CFLAGS="-O0", IN_install="mkdir $venv; build_inputs > $venv/ready")
    run("docs", CFLAGS="-O0", IN_install="false")
    run("docs", CFLAGS="-O3", IN_install="false", code=1)


def test_only_a_release_skips_what_has_passed(run):
    run("release")
    assert {"docs", "pools", "gates"} <= {*run()}
    assert sorted(run("slow")) == ["interop_short", "sim"]
    assert run("release", "--again") == RELEASE


def test_a_pass_in_another_command_counts_unless_it_did_less(run):
    run("docs", "soak", "1", IN_soak="[ $soak_minutes = 1 ]")
    run("gates", GOSSIP_BENCH_TOLERANCE="0.9")
    assert run("release") == RELEASE[1:]


@pytest.mark.parametrize("arguments", ["soak", "soak 0", "soak docs", "docs nothing", "--again"])
def test_wrong_arguments_run_nothing(run, arguments):
    assert run(*arguments.split(), code=2) == []


def test_the_list_describes_each_stage_once():
    listed = subprocess.check_output([ROOT / "ci/run", "--list"], text=True)
    scripts = "".join(path.read_text() for path in [ROOT / "ci/run", *ROOT.glob("ci/*.sh")])
    stages = re.findall(r"^stage_(\w+)\(\)", scripts, re.M)
    assert sorted(re.findall(r"^  (\w+) +\S", listed, re.M)) == sorted(stages)
    lists = re.findall(r"^(?:slow|release|long|subsets|without_manual)=\(([^)]*)", scripts, re.M)
    assert {*" ".join(lists).split()} <= {*stages}
