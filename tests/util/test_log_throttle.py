"""The throttle for repeated log messages."""

from gossip._util.log_throttle import LogThrottle


def test_the_pause_counts_from_the_last_allowed_message():
    throttle = LogThrottle(10)
    assert [now for now in range(25) if throttle.allow(now)] == [0, 10, 20]


def test_a_full_throttle_forgets_the_key_with_the_oldest_message():
    throttle = LogThrottle(10, keys_max=2)
    for now, key in (0, "a"), (9, "b"), (10, "a"), (11, "c"):
        assert throttle.allow(now, key)
    assert [key for key in "acb" if throttle.allow(12, key)] == ["b"]
