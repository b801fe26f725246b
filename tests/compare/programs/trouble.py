"""What each program offers to the comparison."""

from collections.abc import Callable
from dataclasses import dataclass


@dataclass(frozen=True)
class Trouble:
    """One program in one trouble.

    Attributes:
        play: takes a seed, and returns the measures by name. For each measure, less is better.
        short: whether the short form includes this trouble.
        has_processes: whether it starts real processes, and so runs in real time.
        ages: whether the aged form includes this trouble. `play` then also takes `aged=True`.
        short_aged: whether the short aged form includes it.
    """

    name: str
    play: Callable[..., dict[str, float]]
    short: bool = False
    has_processes: bool = False
    ages: bool = True
    short_aged: bool = False
