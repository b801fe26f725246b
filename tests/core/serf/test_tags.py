"""Tags in metadata (Serf §2, vectors: serf_tags)."""

from __future__ import annotations

import pytest

from gossip._core import member_of, pack, tag_values
from gossip._serf.tags import decode_tags, encode_tags, internal_tags
from gossip.errors import ArgumentError
from tests.support.vectors import Vector, ids, load

VECTORS = load("serf_tags")


@pytest.mark.parametrize("entry", VECTORS, ids=ids)
def test_tags_read_as_the_real_agent_reads_them(entry: Vector) -> None:
    assert decode_tags(bytes.fromhex(entry["hex"])) == (entry["decoded"] or {})


@pytest.mark.parametrize("entry", VECTORS, ids=ids)
def test_tags_are_written_as_the_real_agent_writes_them(entry: Vector) -> None:
    if entry["decoded"] is None:
        return  # we always have tags
    meta, protocol = bytes.fromhex(entry["hex"]), entry["context"]["serf_protocol"]
    written = encode_tags(entry["decoded"], protocol)
    assert len(written) == len(meta)  # the order of several tags is arbitrary
    assert written == meta or len(entry["decoded"]) > 1
    assert decode_tags(written) == entry["decoded"]


def test_empty_metadata_is_an_empty_role() -> None:
    assert decode_tags(b"") == {"role": ""}
    assert decode_tags(b"web") == {"role": "web"}


def test_what_stands_before_a_fault_counts() -> None:
    whole = b"\xff\x82\xa1a\xa11\xa1b\xa12"
    assert decode_tags(whole) == {"a": "1", "b": "2"}
    assert decode_tags(whole + b"behind it") == {"a": "1", "b": "2"}
    for end in range(2, 8):
        assert decode_tags(whole[:end]) == ({"a": "1"} if end >= 6 else {})
    assert decode_tags(b"\xff\x82\xa1a\xa11\xa1b\x07") == {"a": "1"}
    for nothing in (b"\xff", b"\xff\xc0", b"\xff\x93", b"\xff\xdf\xff\xff\xff\xff", b"\xff\xc1"):
        assert decode_tags(nothing) == {}


def test_strings_are_read_in_every_form_a_library_may_write() -> None:
    assert decode_tags(b"\xff\x81\xd9\x01a\xc4\x011") == {"a": "1"}
    assert decode_tags(b"\xff\x81\x91\x61\xc0") == {"a": ""}


def test_an_array_is_text_only_if_each_item_is_an_octet() -> None:
    assert decode_tags(b"\xff\x81\x92\xcc\xff\xd0\x61\x92\xc3\xc2") == {"\udcffa": "\1\0"}
    for item in b"\xc0", b"\xff", b"\xcd\x01\x00", b"\xa1a", b"\x90", b"":
        assert decode_tags(b"\xff\x82\xa1a\xa0\xa1b\x91" + item) == {"a": ""}


def test_the_last_value_of_a_tag_decides_whether_it_is_internal() -> None:
    meta = b"\xff\x82\xa2gs\xa1%b\xa2gs\xa1%b"
    hidden, shown = meta % (b"2", b"1"), meta % (b"1", b"2")
    assert (decode_tags(hidden), internal_tags(hidden)) == ({}, {"gs": "1"})
    assert (decode_tags(shown), internal_tags(shown)) == ({"gs": "2"}, {})


def test_the_shortest_tag_of_a_raft_engine_is_internal() -> None:
    value = f"1 {'a' * 16} -"
    assert internal_tags(encode_tags({"raft": value, "b": value + "-"})) == {"raft": value}


def test_a_value_that_only_resembles_that_of_a_raft_engine_is_not_internal() -> None:
    value = f"65535 {'a' * 16} {'0' * 16}"
    others = ["1" + value, value[5:], value + "0", value[:-1], value[:23], value.upper()]
    others += ["a" + value[1:], value.replace("a", "", 1), value.replace(" ", "-")]
    assert internal_tags(encode_tags({"raft": value})) == {"raft": value}
    assert not any(internal_tags(encode_tags({"raft": other})) for other in others)


def test_tags_that_do_not_fit_are_refused_with_serf_s_words() -> None:
    fits = "x" * (512 - len(b"\xff" + pack({"k": ""})) - 2)
    assert len(encode_tags({"k": fits})) == 512
    with pytest.raises(ArgumentError, match="tags exceeds limit of 512 bytes"):
        encode_tags({"k": fits + "x"})
    with pytest.raises(ArgumentError, match="exceeds limit"):
        encode_tags({"k": "x" * 70_000})
    with pytest.raises(ArgumentError, match="exceeds limit"):
        encode_tags({"role": "x" * 513}, serf_protocol=2)


def test_tags_that_are_no_texts_are_refused() -> None:
    with pytest.raises(ArgumentError, match="UTF-8"):
        encode_tags({"k": "\ud800"})


def test_one_tag_reads_as_among_all_tags() -> None:
    twice = b"\xff\x83\xa2gs\xa12\xa1a\xa11\xa2gs\xa11", b"\xff\x83\xa2gs\xa11\xa1a\xc0\xa2gs\xa12"
    odd = b"web", b"\xff\x82\xa1a\xa11\x91\x61\xa12", b"\xff\x82\xa1\xff\xa11\xa1a\xa1\xff"
    for meta in (whole[:end] for whole in twice + odd for end in range(len(whole) + 1)):
        for tag in "a", "gs", "role", "", "\udcff":
            row = b"m", bytes(4), 1, meta, bytes(6), 0, 1, 0, False, False
            assert tag_values([member_of(row, True)], tag) == [decode_tags(meta).get(tag)]
