"""Validators for settings and arguments.

A `*_problem` function accepts a value of any type. It returns an error text ("must be ..."), or
None if the value is valid. The `check*` functions raise instead.
"""

from __future__ import annotations

import contextlib
import ipaddress
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import PurePath

from gossip._util.redaction import redact
from gossip.errors import ArgumentError, KeyringError, WrongTypeError
from gossip.keys import given_keys
from gossip.members import (
    META_BYTES_MAX,
    NAME_BYTES_MAX,
    Address,
    Member,
    encode_name,
    link_local_problem,
    split_bind,
    split_seed,
)

LABEL_BYTES_MAX = 255

_SERF_NAME = re.compile(r"[A-Za-z0-9\-.]{1,128}")


def name_problem(name: object, rule: str = "any") -> str | None:
    """Validates a node name under the given `name_rule`."""
    if not isinstance(name, str):
        return f"must be a string, not {name!r}"
    try:
        length = len(encode_name(name))
    except UnicodeEncodeError:
        return f"must be a string that UTF-8 can encode, not {name!r}"
    if not 1 <= length <= NAME_BYTES_MAX:
        return f"must be 1 to {NAME_BYTES_MAX} bytes long, not {length}"
    if not name.isprintable() and any(letter < " " or letter == "\x7f" for letter in name):
        return f"must have no control characters: {name!r}"
    if rule == "serf" and not _SERF_NAME.fullmatch(name):
        return "must be 1 to 128 letters, digits, dashes and dots, as name_rule='serf' asks"
    return None


def meta_problem(meta: object) -> str | None:
    """Validates a node's metadata (protocol §25)."""
    if not isinstance(meta, bytes | bytearray | memoryview):
        return f"must be bytes, not {type(meta).__name__}"
    length = len(bytes(meta))
    return (
        None
        if length <= META_BYTES_MAX
        else f"must be at most {META_BYTES_MAX} bytes, not {length}"
    )


def tags_problem(value: object) -> str | None:
    if not isinstance(value, Mapping):
        return f"must be a dictionary of strings, not {value!r}"
    for name, text in value.items():
        if not isinstance(name, str) or not isinstance(text, str):
            return f"must have only strings as keys and values, but has {name!r}: {text!r}"
    return None


def local_name_problem(value: object) -> str | None:
    return None if value is None else name_problem(value)


EXEC = "exec="
"""The start of a seed that is a command, in the flags and files of an agent."""


def command_problem(seed: object) -> str | None:
    """Returns an error text if a seed is a command (`exec=...`). The Python API refuses those,
    because its seeds may come from someone who must not be able to run programs."""
    if isinstance(seed, str) and seed.startswith(EXEC):
        return f"{EXEC} works only in the flags and files of an agent; in Python, pass a function"
    return None


def seeds_problem(value: object) -> str | None:
    if callable(value):
        return None
    if isinstance(value, str | bytes):
        return f"must be a list of strings, not one string; write seeds=[{value!r}]"
    if not isinstance(value, Sequence):
        return f"must be a list of strings, not {value!r}"
    problems = []
    for seed in value:
        if callable(seed):
            continue
        if problem := command_problem(seed):
            return problem
        if not isinstance(seed, str) or not seed:
            return f"must be strings like host:port or name/host:port, not {seed!r}"
        try:
            split_seed(seed)
        except ValueError as error:
            problems.append(str(error))
    # If at least one seed is valid, an invalid one is only logged when it is dialed.
    return problems[0] if len(problems) == len(value) > 0 else None


def key_problem(value: object) -> str | None:
    if value is None:
        return None
    if not isinstance(value, Sequence):
        return "must be a key as bytes or base64, or a list of keys; make one with: gossip keygen"
    try:
        keys = given_keys(value)
    except KeyringError as error:
        return str(error)
    return None if keys else "must be at least one key, or None"


def path_problem(value: object) -> str | None:
    text = str(value) if isinstance(value, PurePath) else value
    valid = text is None or (isinstance(text, str) and text and "\0" not in text)
    if valid:
        return None
    shown = "bytes" if isinstance(value, bytes | bytearray) else redact(repr(value))  # maybe a key
    return f"must be a path, as text or from pathlib, not {shown}"


STORE_SCHEMES = ("postgresql://", "postgres://")
_HOST = r"(\[[^]]*\]|[^][:,/=]*)(:\d*)?"
_HOSTS_AND_DATABASE = rf"{_HOST}(,{_HOST})*(/[^=]*)?"


def store_problem(value: object) -> str | None:
    """The text never quotes the value, which may hold a password."""
    text = str(value) if isinstance(value, PurePath) else value
    if text is None:
        return None
    if not isinstance(text, str) or "\0" in text:
        return "must be a folder or a postgresql:// URL, as text"
    if text.startswith(STORE_SCHEMES):
        # Otherwise libpq would take a part of the password for the host, and quote it in errors.
        user, _, rest = text.partition("://")[2].rpartition("@")
        if re.search("[@/?]", user):
            return "must have @, / and ? in a user or a password written as %40, %2F and %3F"
        if not re.fullmatch(_HOSTS_AND_DATABASE, rest.partition("?")[0]):
            return "must have the form postgresql://USER:PASSWORD@HOST:PORT/DATABASE?NAME=VALUE"
    elif re.search(r"^\s*\w+\s*=|:/|^(//)?[^/]*:", text):
        return "must be a folder, or a URL that begins with postgresql://"
    elif text.startswith(("$", '"', "'")):  # systemd and `docker --env-file` leave these in
        return "must be a folder or a postgresql:// URL, without quotes or a $VARIABLE"
    return None


def bind_problem(value: object) -> str | None:
    try:
        return _address_problem(split_bind(value)[0] if isinstance(value, str) else value)
    except ValueError as error:
        return str(error)


def _address_problem(value: object) -> str | None:
    if not isinstance(value, str):
        return f"must be a string like 10.0.0.7:7946, not {value!r}"
    try:
        return link_local_problem(Address.parse(value).host)
    except ValueError as error:
        return str(error)


def advertise_problem(value: object) -> str | None:
    if value is None:
        return None
    problem = _address_problem(value)
    if problem is None and ipaddress.ip_address(Address.parse(str(value)).host).is_unspecified:
        return "must be an address that others can reach, not 0.0.0.0 or ::"
    return problem


def label_problem(value: object) -> str | None:
    if not isinstance(value, str):
        return f"must be a string, not {value!r}"
    try:
        length = len(value.encode())
    except UnicodeEncodeError:
        return f"must be a string that UTF-8 can encode, not {value!r}"
    return None if length <= LABEL_BYTES_MAX else f"must be at most 255 bytes, not {length}"


def accept_member_problem(value: object) -> str | None:
    return None if value is None or callable(value) else "must be a function of a Member"


def cpus_problem(value: object) -> str | None:
    cpus = value if isinstance(value, list | tuple | set | frozenset | range) else ()
    valid = value is None or (cpus and all(type(cpu) is int and 0 <= cpu < 1 << 16 for cpu in cpus))
    return None if valid else f"must be one or more CPU numbers, such as [0, 1], not {value!r}"


def networks_problem(value: object) -> str | None:
    if value is None:
        return None
    if isinstance(value, str):
        return f"must be a list of networks; write cidrs_allowed=[{value!r}]"
    if not isinstance(value, Sequence):
        return f"must be a list of networks, not {value!r}"
    for cidr in value:
        try:
            ipaddress.ip_network(cidr, strict=False)
        except ValueError:
            return f"must be networks like 10.0.0.0/8 or fd00::/8, not {cidr!r}"
    return None


# -- arguments of calls


@contextlib.contextmanager
def value_errors() -> Iterator[None]:
    """Turns ValueErrors of the core into ArgumentErrors."""
    try:
        yield
    except ValueError as error:
        raise ArgumentError(str(error)) from None


def checked_name(name: str | Member) -> str:
    """The name of a member that is given by its name, or as a `Member`."""
    if isinstance(name, Member):
        return name.name
    problem = name_problem(name)
    if problem is not None:
        raise ArgumentError(f"the name of a member {problem}")
    return name


def checked_payload(payload: bytes, what: str = "a payload") -> bytes:
    if not isinstance(payload, bytes | bytearray | memoryview):
        raise WrongTypeError(f"{what} must be bytes, not {type(payload).__name__}")
    return bytes(payload)


def check_tags(tags: Mapping[str, str]) -> None:
    problem = tags_problem(tags)
    if problem is not None:
        raise WrongTypeError(f"tags {problem}")


def check_tag_filters(tags: Mapping[str, object]) -> None:
    """Validates tag filters that were passed as keyword arguments."""
    for tag, text in tags.items():
        if tag == "answering" and isinstance(text, bool):
            raise ArgumentError(
                "answering is not a tag: use node.answering(), or ring.owner(key, answering=True)"
            )
        if not isinstance(text, str):
            raise ArgumentError(f"a tag must be a string: write {tag}={str(text)!r}, not {text!r}")


def check_timeout(timeout: float | None) -> None:
    if timeout is not None and (not isinstance(timeout, int | float) or timeout != timeout):
        raise WrongTypeError(f"a timeout must be a number of seconds, not {timeout!r}")


def is_bad_path(error: OSError) -> bool:
    """Whether the error means that the configured path is wrong. Other errors, such as a full or
    broken disk, must not stop a node from joining its pool."""
    wrong = FileNotFoundError, FileExistsError, NotADirectoryError, IsADirectoryError
    return isinstance(error, (*wrong, PermissionError))


def wrong_key(key: object) -> WrongTypeError:
    """The error for a key of a function, a task or a limit that has another type."""
    text = f"a key must be a str, bytes, int or UUID, not {type(key).__name__}"
    if isinstance(key, tuple | list):
        text += ': join its parts, as in f"{shop}/{user}", or make one call for each key'
    return WrongTypeError(text)
