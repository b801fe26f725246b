"""Keeps answers until what they were made of changes, so that asking again costs little."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Any, TypeVar

T = TypeVar("T")

ANSWERS_MAX = 10_000
"""Answers, and items of one answer: a larger one is made anew, as it would hold too much memory."""


class Kept:
    """Answers by their questions. Any thread may ask, and none waits for another.

    `version` returns a number that rises with each change, or 0 if nothing may be answered from
    here: then `make` has to find out why. What is kept is given to everybody, so nobody may change
    it.
    """

    def __init__(self, version: Callable[[], int]) -> None:
        self._version = version
        self._last = 0
        self._answers: dict[Hashable, tuple[int, Any]] = {}

    def known(self, question: Hashable) -> Any:
        """The kept answer, or None. `known(question) or get(question, ...)` saves making the
        arguments of `get`, which threads of free-threaded Python would wait for each other to do.
        """
        version = self._version()
        try:
            of, known = self._answers[question]
        except (KeyError, TypeError):
            return None
        return known if of == version else None

    def get(self, question: Hashable, make: Callable[..., T], *arguments: object) -> T:
        """The answer of `make(*arguments)`, which may be an earlier one."""
        version, answers = self._version(), self._answers
        if not version:
            return make(*arguments)
        try:
            of, known = answers[question]
            if of == version:
                return known  # type: ignore[no-any-return]
        except KeyError:
            pass
        except TypeError:  # it cannot be a key
            return make(*arguments)
        answer = make(*arguments)
        if version != self._last or len(answers) >= ANSWERS_MAX:
            self._last = version
            answers.clear()
        if not isinstance(answer, list) or len(answer) <= ANSWERS_MAX:
            answers[question] = version, answer  # a change meanwhile has a higher version
        return answer

    def drop(self) -> None:
        """Forgets all answers, also those that are being made: something has changed that `version`
        does not count."""
        self._answers = {}
