"""In an entry, the alias of a model's field counts as a former name of that field."""

from dataclasses import dataclass
from uuid import UUID, uuid4

import pytest
from pydantic import AliasChoices, AliasPath, BaseModel, Field, create_model

import gossip
from gossip._app.values import defaults
from gossip._app.values.codec import Codec
from gossip._app.values.entry_codec import EntryCodec


def account(**fields):
    return create_model("Account", **fields)


def arrives(value, kind):
    return EntryCodec(kind, "it").decode_entry(EntryCodec(type(value), "it").encode(value))


OLD = account(points=(int, 0))(points=7)
RENAMED = account(balance=(int, Field(0, alias="points")))


@pytest.mark.parametrize("default", [0, ...], ids=["optional", "required"])
@pytest.mark.parametrize("alias", ["points", AliasChoices("balance", AliasPath("a", 0), "points")])
def test_a_renamed_field_keeps_its_value(alias, default, caplog):
    entry, dropped = arrives(OLD, account(balance=(int, Field(default, validation_alias=alias))))
    assert (vars(entry), entry.model_fields_set) == ({"balance": 7}, {"balance"})
    assert (dropped, caplog.text) == ((), "")


def test_an_argument_ignores_aliases():
    assert Codec(RENAMED, "it").decode(Codec(type(OLD), "it").encode(OLD)).balance == 0


def test_a_renamed_union_keeps_its_arm():
    card, cash = create_model("Card"), create_model("Cash")
    old = account(paid=(card | cash, ...))(paid=cash())
    entry, _ = arrives(old, account(payment=(card | cash, Field(alias="paid"))))
    assert type(entry.payment) is cash


def test_a_field_is_renamed_inside_a_class_with_a_constructor():
    def bank(kind):
        @dataclass
        class Bank:
            accounts: list[kind]

            def __post_init__(self):
                self.accounts = []

        return Bank

    old = bank(type(OLD))([])
    old.accounts = [OLD]
    assert arrives(old, bank(RENAMED))[0].accounts == [RENAMED(points=7)]


def test_if_both_names_arrive_the_alias_is_dropped():
    entry, dropped = arrives(account(points=(int, 7), balance=(int, 1))(), RENAMED)
    assert (entry.balance, dropped) == (1, ("Account.points",))


def test_a_value_of_another_type_is_dropped():
    entry, dropped = arrives(account(points=(str, "many"))(), RENAMED)
    assert (entry.balance, dropped) == (0, ("Account.points",))


def test_an_alias_never_takes_the_value_of_a_declared_field():
    class Account(BaseModel):
        points: int = 0
        balance: int = Field(0, alias="points")
        title: str = Field("", alias="name")

    entry, _ = arrives(account(points=(int, 7), name=(str, "ada"))(), Account)
    assert vars(entry) == {"points": 7, "balance": 0, "title": "ada"}


def test_a_required_field_that_arrives_under_no_name_is_refused():
    with pytest.raises(gossip.WrongTypeError, match="Account lacks owner"):
        arrives(OLD, account(owner=(str, Field(alias="user"))))


@pytest.mark.parametrize(("alias", "is_generated"), [("key", False), ("other", True)])
def test_only_a_default_that_is_kept_causes_a_write(alias, is_generated):
    new = account(token=(UUID, Field(default_factory=uuid4, alias=alias)))
    defaults.watch.has_generated = False
    arrives(account(key=(UUID, uuid4()))(), new)
    assert defaults.watch.has_generated == is_generated
