"""Every row of the rules for the advertised address."""

import pytest

from gossip._runtime.address.choice import Action, Observation, State, decide

# A cell is the action, and the first letter of the next state if that changes. P is REPORTED.
TABLE = """
                    FIXED  INHERITED  GUESSED  CONNECTED  TESTED  ROUTED  REPORTED
CONNECTION          keep   keep       move:C   move       move    keep    move:C
OTHER_ROUTE         keep   keep       test     test       keep    keep    test
SAME_ROUTE          keep   keep       keep     keep:R     keep:R  keep    keep
REACHED             keep   keep       keep:T   keep:T     keep    keep    keep:T
MISSED              keep   keep       move:R   move:R     move:R  move    move:R
FIRST_CHOICE_WORKS  keep   keep       keep     keep       keep    move:T  keep
HELD_BY_AGENT       keep   move:G     keep     keep       keep    keep    keep
NEW_SOURCE          warn   warn       move:P   move:P     move:P  move:P  move
FORMER_SOURCE       warn   warn       warn     warn       warn    keep    warn
ADDRESS_LOST        warn   warn       move:P   move:P     move:P  move:P  move
DOUBTFUL_SOURCE     warn   warn       warn     warn       warn    warn    warn
"""
COLUMNS, *ROWS = (line.split() for line in TABLE.strip().splitlines())
LETTERS = dict(zip("FIGCTRP", COLUMNS, strict=True))


@pytest.mark.parametrize("observation", Observation)
def test_each_state_has_the_action_and_the_next_state_of_the_table(observation):
    (cells,) = (cells for name, *cells in ROWS if name == observation.name)
    for state in State:
        action, _, letter = cells[COLUMNS.index(state.name)].partition(":")
        expected = Action[action.upper()], State[LETTERS.get(letter, state.name)]
        assert decide(state, observation) == expected, state
