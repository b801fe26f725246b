"""The guard of our loggers catches errors of the user's filters, and changes nothing else."""

import inspect
import logging
import pickle
from unittest import mock

import pytest

from gossip._io.log_guard import guarded_logger


@pytest.fixture
def log():
    logger = guarded_logger("gossip.guarded")
    yield logger
    logger.handlers.clear()
    logger.filters.clear()


def test_a_handler_that_walks_the_stack_finds_the_code_that_logs(log):
    class Forwarder(logging.Handler):
        def emit(self, record):
            frame = inspect.currentframe().f_back
            while frame.f_code.co_filename == logging.__file__:
                frame = frame.f_back
            files.extend([frame.f_code.co_filename, record.pathname])

    files = []
    log.addHandler(Forwarder())
    log.warning("hello")
    assert files == [__file__, __file__]


def test_a_filter_that_changes_the_record_before_it_raises_is_caught(log, capsys):
    def redact(record):
        record.msg = record.getMessage()
        raise LookupError("request_id")

    log.addFilter(redact)
    log.warning("%s has left", "web-1")
    assert "gossip-core could not log: web-1 has left" in capsys.readouterr().err


def test_a_later_patch_of_the_class_of_loggers_applies(log, monkeypatch):
    messages = []
    monkeypatch.setattr(logging.Logger, "handle", lambda _, record: messages.append(record.msg))
    log.warning("hello")
    assert messages == ["hello"]


def test_a_guarded_logger_can_be_pickled(log):
    assert pickle.loads(pickle.dumps(log)) is log


def test_a_message_goes_to_stderr_if_a_mocked_clock_has_no_more_values(capsys):
    with mock.patch("time.time", side_effect=[]), mock.patch("time.time_ns", side_effect=[]):
        guarded_logger("gossip").warning("%s has failed", "web-1")
    assert "could not log: web-1 has failed" in capsys.readouterr().err
