"""Gives each worker of a plain `pytest` its own share of the files, to collect and to run.

Otherwise every worker collects all tests, which takes a fifth of the run's processor time.
"""

import pytest

IGNORED = pytest.StashKey[set]()


def can_share(config):
    """A few folders would give uneven shares. `--last-failed` needs all tests in one collection,
    and `--maxfail` could not stop a worker that already has its whole share."""
    options = config.option
    is_plain = config.args_source is config.ArgsSource.TESTPATHS
    return is_plain and not options.maxfail and not getattr(options, "lf", False)


def share_files(config):
    """With "each", a worker runs all that it has collected."""
    config.option.dist, config.option.maxworkerrestart = "each", "0"
    config.pluginmanager.register(Controller())


class Controller:
    def __init__(self):
        self.collected = 0

    def pytest_sessionstart(self, session):
        self.session = session

    def pytest_report_header(self):
        return "each worker has a share of the files; the number of items is that of one share"

    def pytest_configure_node(self, node):
        node.workerinput["has_share"] = True

    def pytest_xdist_node_collection_finished(self, ids):
        self.collected += len(ids)

    def pytest_runtest_logstart(self):
        """For the progress and the exit status: xdist counts only the last worker's tests."""
        self.session.testscollected = self.collected

    def pytest_testnodedown(self, node, error):
        """Ends the run as interrupted, so that a repeat of the failed tests cannot make it pass."""
        if error:
            distributor = node.config.pluginmanager.getplugin("dsession")
            distributor.shouldstop = f"{node.gateway.id} did not run the rest of its share"


def pytest_configure(config):
    worker = getattr(config, "workerinput", {})
    if worker.get("has_share"):
        folders = [config.rootpath / each for each in config.args]
        files = sorted(path for folder in folders for path in folder.rglob("test_*.py"))
        own = files[int(worker["workerid"].removeprefix("gw")) :: worker["workercount"]]
        config.stash[IGNORED] = set(files) - set(own)


def pytest_ignore_collect(collection_path, config):
    return collection_path in config.stash.get(IGNORED, ()) or None
