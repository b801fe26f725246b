"""The methods that `_io/log_guard.py` gives to our loggers.

They are compiled, so that they add no frame to the stack. Some handlers, such as the usual one for
loguru, report the first frame outside of `logging` as the source of a message.
"""

import traceback
from contextlib import suppress


def print_failure(error, message):
    error.add_note(f"gossip-core could not log: {message}")
    with suppress(Exception):  # stderr may be closed
        traceback.print_exception(error)


def handle(logger, record):
    if record is None:  # see `make_record`
        return
    text, arguments = record.msg, record.args  # a filter may change them before it raises
    try:
        type(logger).handle(logger, record)
    except Exception as error:
        print_failure(error, str(text) % arguments if arguments else text)


def make_record(logger, fallback, *args, **kwargs):
    try:
        return type(logger).makeRecord(logger, *args, **kwargs)
    except Exception as error:
        try:
            record = fallback(*args[:8])  # both take the same first eight arguments
        except Exception:  # as with a mock of `time.time` that has no more values
            print_failure(error, str(args[4]) % args[5] if args[5] else args[4])
            return None
        print_failure(error, record.getMessage())
        return record
