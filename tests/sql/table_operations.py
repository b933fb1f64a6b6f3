"""Generates the operations of `table_histories.py`, each with a model of its effect and its result."""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Any, Callable

from serial_order import Model, State
from server import Row

TABLE = "CREATE TABLE stock (id INT PRIMARY KEY, units INT NOT NULL) WITH (SHARDS = 4)"
KEYS = range(8)
#: The result of a statement that the rows make fail.
NO_WAIT = " WITH (WAIT = FALSE)"
FAILED = "failed"
FAILURES = ("division by zero", "duplicate key")

Rows = list[tuple[Any, ...]]


def _parities(state: State) -> Rows:
    groups = [[units for key, units in state.items() if key % 2 == parity] for parity in (0, 1)]
    return [(parity, min(group), max(group), len(set(group))) for parity, group in enumerate(groups) if group]


#: The statement of each view, and its rows in a given state.
VIEWS: dict[str, tuple[str, Callable[[State], Rows]]] = {
    "whole": ("SELECT id, units FROM stock", lambda state: list(state.items())),
    "total": (
        "SELECT COUNT(*) AS n, SUM(units) AS units FROM stock",
        lambda state: [(len(state), sum(state.values()) if state else None)],
    ),
    "plenty": ("SELECT id FROM stock WHERE units > 20", lambda state: [(key,) for key in state if state[key] > 20]),
    "parities": (
        "SELECT id % 2 AS g, MIN(units) AS low, MAX(units) AS high, COUNT(DISTINCT units) AS n FROM stock GROUP BY 1",
        _parities,
    ),
    "pairs": (
        "SELECT a.id, a.units + b.units AS units FROM stock a LEFT JOIN stock b ON b.id = a.id + 1",
        lambda state: [(key, state[key] + state[key + 1] if key + 1 in state else None) for key in state],
    ),
    "over_view": ("SELECT COUNT(*) AS n FROM plenty", lambda state: [(sum(units > 20 for units in state.values()),)]),
}


def ordered(rows: Rows) -> Rows:
    return sorted(rows, key=repr)


@dataclass
class Statement:
    sql: str
    model: Model
    #: Otherwise it returns once it is stored.
    has_outcome: bool = True

    @property
    def is_read(self) -> bool:
        return self.sql.startswith("SELECT")


@dataclass
class Append:
    """Records that may go to different shards, and so apply in any order."""

    records: list[tuple[Row, Model]]


def _update(holds: Callable[[int, int], bool], value: Callable[[int, int], int], returns_rows: bool = False) -> Model:
    def model(state: State) -> tuple[State, Any]:
        try:
            changed = {key: value(key, units) for key, units in state.items() if holds(key, units)}
        except ZeroDivisionError:
            return state, FAILED
        return {**state, **changed}, ordered(list(changed.items())) if returns_rows else [(len(changed),)]

    return model


def _delete(holds: Callable[[int, int], bool]) -> Model:
    def model(state: State) -> tuple[State, Any]:
        kept = {key: units for key, units in state.items() if not holds(key, units)}
        return kept, [(len(state) - len(kept),)]

    return model


def _insert(rows: State, is_strict: bool = False) -> Model:
    return lambda state: (state, FAILED) if is_strict and rows.keys() & state else ({**state, **rows}, [(len(rows),)])


def read(select: str, rows: Callable[[State], Rows]) -> Statement:
    return Statement(select, lambda state: (state, ordered(rows(state))))


def read_view(name: str) -> Statement:
    return read(f"SELECT * FROM {name}", VIEWS[name][1])


def append(draw: random.Random) -> Append:
    rows = [(draw.choice(KEYS), draw.randrange(50)) for _ in range(draw.randint(1, 3))]
    return Append(
        [
            ({"key": str(draw.random()), "data": {"id": key, "units": units}}, _insert({key: units}))
            for key, units in rows
        ]
    )


def generate(draw: random.Random) -> Statement | Append:
    (a, b), n = draw.sample(KEYS, 2), draw.randrange(1, 50)
    insert = f"INSERT INTO stock (id, units) VALUES ({a}, {n})"
    transfer = f"UPDATE stock SET units = units + CASE id WHEN {a} THEN -{n} ELSE {n} END WHERE id IN ({a}, {b})"
    take = f"UPDATE stock SET units = units - 9 WHERE id = {a} AND units > 8 RETURNING id, units"
    divide = "UPDATE stock SET units = units + 6 / (units % 7) WHERE units > 0"
    raise_least = f"UPDATE stock SET units = units + {n} WHERE units = (SELECT MIN(units) FROM stock)"
    add = f"UPDATE stock SET units = units + {n} WHERE id = {a}"

    def raises_least(state: State) -> tuple[State, Any]:
        return _update(lambda _, units: units == min(state.values()), lambda _, units: units + n)(state)

    weighted: list[tuple[float, Statement | Append]] = [
        (3, Statement(transfer, _update(lambda k, _: k in (a, b), lambda k, units: units + (-n if k == a else n)))),
        (2, Statement(take, _update(lambda k, units: k == a and units > 8, lambda _, units: units - 9, True))),
        (1, Statement(divide, _update(lambda _, units: units > 0, lambda _, units: units + 6 // (units % 7)))),
        (1, Statement(raise_least, raises_least)),
        (1, Statement(f"{insert}, ({b}, 7) WITH (STRICT = FALSE)", _insert({a: n, b: 7}))),
        (1, Statement(f"{insert}, ({b}, 7)", _insert({a: n, b: 7}, is_strict=True))),
        (1, Statement(f"DELETE FROM stock WHERE units > {n + 30}", _delete(lambda _, units: units > n + 30))),
        (0.3, Statement("TRUNCATE stock", _delete(lambda *_: True))),
        (1, Statement(insert + NO_WAIT, _insert({a: n}), has_outcome=False)),
        (2, Statement(add + NO_WAIT, _update(lambda k, _: k == a, lambda _, units: units + n), has_outcome=False)),
        (1, Statement(f"DELETE FROM stock WHERE id = {a}{NO_WAIT}", _delete(lambda k, _: k == a), has_outcome=False)),
        (2, append(draw)),
        (3, read(*draw.choice(list(VIEWS.values())))),
        (5, read_view(draw.choice(list(VIEWS)))),
    ]
    return draw.choices([operation for _, operation in weighted], [weight for weight, _ in weighted])[0]
