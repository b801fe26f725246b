"""pydantic's types of times are sent as a `datetime` is."""

from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest
from pydantic import AwareDatetime, FutureDatetime, PastDatetime

import gossip
from gossip._app.values.codec import Codec, pack

TOKYO = ZoneInfo("Asia/Tokyo")
each_type = pytest.mark.parametrize(
    ("kind", "year"), [(AwareDatetime, 2030), (FutureDatetime, 2999), (PastDatetime, 2001)]
)


@each_type
@pytest.mark.parametrize("private", [False, True], ids=["call", "entry"])
def test_a_time_keeps_its_zone_also_if_a_deploy_changes_its_type(kind, year, private):
    value = datetime(year, 5, 6, 7, tzinfo=TOKYO)
    for sender, receiver in (kind, kind), (datetime, kind), (kind, datetime):
        data = Codec(sender, "it", private=private).encode(value)
        copy = Codec(receiver, "it", private=private).decode(data)
        assert (copy, copy.tzinfo) == (value, TOKYO)


@each_type
def test_a_stored_time_in_the_json_form_is_read(kind, year):
    codec = Codec(kind, "it", private=True)
    for end, hour in ("07:00:00Z", 7), ("07:00:00+02:00", 5):
        assert codec.decode(pack(f"{year}-05-06T{end}")) == datetime(year, 5, 6, hour, tzinfo=UTC)


@each_type
def test_the_key_of_a_cache_has_no_zone(kind, year):
    data = Codec(kind, "it", zones=False).encode(datetime(year, 5, 6, tzinfo=TOKYO))
    assert data == pack(f"{year}-05-06 00:00:00+09:00")


@pytest.mark.parametrize(
    ("kind", "year"), [(AwareDatetime, 2030), (FutureDatetime, 2001), (PastDatetime, 2999)]
)
def test_both_sides_refuse_an_argument_that_pydantic_refuses(kind, year):
    codec, value = Codec(kind, "it"), datetime(year, 5, 6)
    with pytest.raises(gossip.WrongTypeError, match="Input should"):
        codec.encode(value)
    with pytest.raises(gossip.WrongTypeError, match="Input should"):
        codec.decode(pack(str(value)))
