"""Searches for one serial order that explains the results of concurrent operations on a table."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Any, Callable

#: The value of each row, by its key.
State = dict[int, int]
#: Returns the state after an operation, and its result.
Model = Callable[[State], tuple[State, Any]]

#: The result of an operation that has taken effect, but tells nothing about the state.
STORED = "stored"
#: The result of an operation that may or may not have taken effect.
UNKNOWN = "unknown"


@dataclass
class Call:
    text: str
    model: Model
    result: Any
    began: float
    ended: float

    def __str__(self) -> str:
        return f"{self.began:.4f} to {self.ended:.4f}  {self.text}  ->  {self.result}"


def exists(start: State, calls: list[Call]) -> bool:
    """Whether each call can take effect at one instant of its duration, so that all results are the model's."""
    seen: set[tuple[frozenset[int], frozenset[tuple[int, int]]]] = set()
    stack = [(frozenset(range(len(calls))), start)]
    while stack:
        left, state = stack.pop()
        first_end = min((calls[index].ended for index in left if calls[index].result != UNKNOWN), default=math.inf)
        if first_end == math.inf:
            return True
        for index in left:
            call = calls[index]
            if call.began > first_end:
                continue
            after, result = call.model(state)
            visit = (left - {index}, frozenset(after.items()))
            if call.result in (result, STORED, UNKNOWN) and visit not in seen:
                seen.add(visit)
                stack.append((visit[0], after))
    return False


def check_itself() -> str | None:
    """The search must reject a lost update, a stale read and half a statement."""

    def add(result: str, began: float) -> Call:
        return Call("add", lambda state: ({key: value + 1 for key, value in state.items()}, None), result, began, 2)

    def read(first: int, second: int, began: float) -> Call:
        return Call("read", lambda state: (state, state), {1: first, 2: second}, began, began + 0.5)

    histories = {
        "a read during a write": (True, [add(STORED, 0), read(0, 0, 1)]),
        "an unknown outcome": (True, [add(UNKNOWN, 0), read(0, 0, 3), read(1, 1, 4)]),
        "a lost update": (False, [add(STORED, 0), add(STORED, 1), read(1, 1, 3)]),
        "a stale read": (False, [add(STORED, 0), read(1, 1, 0), read(0, 0, 1)]),
        "half a statement": (False, [add(UNKNOWN, 0), read(1, 0, 1)]),
    }
    wrong = [name for name, (is_valid, calls) in histories.items() if exists({1: 0, 2: 0}, calls) != is_valid]
    return f"the search misjudges {wrong}" if wrong else None
