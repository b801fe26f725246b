"""Which texts of a token file are two tokens."""

import uuid

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip._util.token_pair import first_token, share_a_token, split_tokens

OLD, NEW = "q+/0" * 10 + "abc=", str(uuid.UUID(int=7))


@pytest.mark.parametrize("between", ["\n", "\r\n", " \t\n", "\n\n", "\r\n  "])
def test_two_lines_are_two_tokens_and_clients_send_the_first(between):
    assert split_tokens(OLD + between + NEW) == (OLD, NEW)
    assert first_token(NEW + between + OLD) == NEW


def test_32_characters_are_enough_for_a_token_of_a_pair():
    assert split_tokens(f"{OLD}\n{'a' * 32}") == (OLD, "a" * 32)


@pytest.mark.parametrize(
    "line",
    [
        "# the token of the agent, which allows everything",
        "#the-token-of-the-agent-which-allows-everything",
        "a" * 31,
        "-" * 40,
        "=" * 40,
        "é" * 40,
        "/etc/gossip/tokens/production/http.token",
        f"CONSUL_HTTP_TOKEN={NEW}",
        f"SecretID: {NEW}",
        "-----BEGIN PRIVATE KEY-----",
        f"{NEW}\n{NEW}",
    ],
)
def test_another_line_beside_a_token_makes_no_pair(line):
    for text in f"{line}\n{OLD}", f"{OLD}\n{line}":
        assert split_tokens(text) == (text,)


@given(st.lists(st.text() | st.sampled_from([OLD, NEW, "\n"])).map("".join))
def test_a_token_is_the_whole_text_or_a_whole_line(text):
    tokens = split_tokens(text)
    assert tokens == (text,) or (len(tokens) == 2 and [*tokens] == text.split() and "\n" in text)


def test_a_pair_shares_each_of_its_tokens():
    assert share_a_token(["other", f"{OLD}\n{NEW}"], [NEW])
    assert share_a_token([OLD], [f"{NEW}\n{OLD}"])
    assert not share_a_token([OLD], [NEW])
