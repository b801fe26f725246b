"""Reads by prefix: they agree with a dict, and scan no records of other keys."""

import random

import pytest

from gossip import Config, NodeConfig
from gossip._core import Records, Serf, Swim

PREFIXES = b"", b"a", b"a/", b"ab", b"\xff", b"b/a", b"\0", b"zz"


@pytest.fixture
def records():
    swim = Swim(Config().settings(), name=b"a", address=b"\x7f\0\0\1", port=7946, seed=1)
    serf = Serf(swim, NodeConfig().serf_settings())
    records = Records(swim, 1_767_225_600 * 10**9, 0)
    swim.start(0)
    yield records
    assert records.fault() is None
    del serf


def batches(records, prefix, cursor=(0, 0, 0), shared=True, **options):
    more = True
    while more:
        cursor, more, rows = records.changes(prefix, shared, *cursor, **options)
        yield cursor, rows


def fill(records, prefix, count, value=b""):
    for number in random.Random(1).sample(range(count), count):
        records.put(b"%s%d" % (prefix, number), value, True, 0)


@pytest.mark.parametrize("shared", [True, False])
def test_a_reader_agrees_with_a_dict_though_records_change_between_its_batches(records, shared):
    rng, model, last = random.Random(2), {}, {}

    def write(count):
        for _ in range(count):
            key = bytes(rng.choices(b"aab/\xff\0", k=rng.randint(1, 6)))
            value = None if rng.random() < 0.3 else rng.randbytes(600)
            records.put(key, b"in the other map", not shared, 0)
            if records.put(key, value, shared, 0) and (value or shared or model.get(key)):
                last[key] = records.index
            model[key] = value

    write(2500)
    for prefix in PREFIXES:
        copy, cursor = {}, (0, 0, 0)
        for behind in 0, 10, 700:
            write(behind)
            for after, rows in batches(records, prefix, cursor, shared):
                cursor = after
                copy |= {key: value for _, key, value, *_ in rows}
                expected = {key: it for key, it in model.items() if it and key.startswith(prefix)}
                write(5)
            assert {key: value for key, value in copy.items() if value} == expected
        has_value = any(value for key, value in model.items() if key.startswith(prefix))
        assert records.has_value(prefix, shared) == has_value
        if shared:  # a node's own tombstones are removed on the way
            under = [index for key, index in last.items() if key.startswith(prefix)]
            assert records.changed(prefix, shared, 0) == max(under, default=0)


def test_a_prefix_is_listed_in_one_batch_beside_many_other_records(records):
    fill(records, b"a/", 2000)
    fill(records, b"b/", 10)
    fill(records, b"c/", 2000)
    [(_, rows)] = batches(records, b"b/")
    assert [row[1] for row in rows] == [b"b/%d" % number for number in range(10)]
    assert [rows for _, rows in batches(records, b"", shared=False)] == [[]]


def test_tombstones_are_skipped_unless_the_reader_wants_them(records):
    fill(records, b"a/", 3000)
    fill(records, b"a/", 3000, None)
    assert not records.has_value(b"a/", True)
    records.put(b"a/7", b"", True, 0)
    assert records.has_value(b"a/", True)
    [(_, [row])] = batches(records, b"a/", values_only=True)
    assert row[1] == b"a/7"
    assert sum(len(rows) for _, rows in batches(records, b"a/")) == 3000


def test_a_reader_that_is_far_behind_skips_the_changes_of_other_keys(records):
    fill(records, b"mine/", 3)
    [(cursor, _)] = batches(records, b"mine/")
    for number in 2, 0:
        fill(records, b"other/%d/" % number, 5000)
        records.put(b"mine/%d" % number, b"new", True, 0)
    found = [[row[1] for row in rows] for _, rows in batches(records, b"mine/", cursor)]
    assert found == [[b"mine/2"], [b"mine/0"]]


def test_a_reader_that_is_far_behind_with_many_changes_gets_them_in_order(records):
    [(cursor, _)] = batches(records, b"mine/")
    fill(records, b"mine/", 3000)
    found = [row[4] for _, rows in batches(records, b"mine/", cursor) for row in rows]
    assert found == [*range(records.index - 2999, records.index + 1)]
