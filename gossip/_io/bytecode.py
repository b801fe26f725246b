"""Finds out from a function's bytecode whether an `await` is in a loop, or in a clean-up."""

from __future__ import annotations

import dis
from functools import lru_cache
from itertools import pairwise
from types import CodeType

_NO_FALL_THROUGH = "JUMP_BACKWARD", "JUMP_FORWARD", "RAISE_", "RERAISE", "RETURN_"


@lru_cache(maxsize=256)
def reachable_awaits(code: CodeType, offset: int) -> frozenset[int | None]:
    """The lines at which the code can wait from this offset on, if it raises no exception."""
    awaits = (each for each in _reachable(code, offset) if each.opname == "YIELD_VALUE")
    return frozenset(_positions(each).lineno for each in awaits)


@lru_cache(maxsize=256)
def can_end(code: CodeType, offset: int) -> bool:
    """Whether the code can reach its end, a `return` or a `raise` from this offset on."""
    return any(each.opname.startswith(("RETURN_", "RAISE_")) for each in _reachable(code, offset))


def _reachable(code: CodeType, offset: int) -> list[dis.Instruction]:
    instructions = {each.offset: each for each in dis.get_instructions(code)}
    following = dict(pairwise(instructions))
    reached: dict[int, dis.Instruction] = {}
    unvisited: list[int | None] = [offset]
    while unvisited:
        at = unvisited.pop()
        if at is None or at in reached or at not in instructions:
            continue
        instruction = reached[at] = instructions[at]
        if instruction.opcode in dis.hasjrel:
            unvisited.append(instruction.argval)
        if not instruction.opname.startswith(_NO_FALL_THROUGH):
            unvisited.append(following.get(at))
    return [*reached.values()]


@lru_cache(maxsize=256)
def is_in_exit_block(code: CodeType, offset: int) -> bool:
    """Whether the `await` at this offset is in a `finally` block, or exits an `async with`. After
    `except CancelledError: pass`, these clean-ups run without an exception."""
    instructions = [*dis.get_instructions(code)]
    awaits = [each for each in instructions if each.opname in ("GET_AWAITABLE", "GET_ANEXT")]
    begun = [each for each in awaits if each.offset <= offset]
    if not begun:
        return False
    current = begun[-1]
    # The compiler repeats both kinds of clean-up in an exception handler. It also repeats the
    # condition of a `while` loop, but the handlers inside the loop begin on later lines.
    copies = [it for it in awaits if (it.positions, it.arg) == (current.positions, current.arg)]
    between = [it for it in instructions if current.offset < it.offset <= copies[-1].offset]
    handlers = [first for before, first in pairwise(between) if before.opname == "PUSH_EXC_INFO"]
    last_line = _positions(current).end_lineno or 0
    return any((_positions(first).lineno or 0) <= last_line for first in handlers)


def _positions(instruction: dis.Instruction) -> dis.Positions:
    return instruction.positions or dis.Positions()
