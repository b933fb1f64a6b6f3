"""Compares statements over declared columns with PostgreSQL, as stored reads and as views."""

from __future__ import annotations

import json
import math
import random
import re
from contextlib import contextmanager
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from typing import Any, Iterator

import postgres
import server as servers
from declared_expressions import Generator
from declared_statements import EXPRESSIONS, FAILING, GROUPED, QUERIES, REFUSED, STACKED
from postgres import Postgres, PostgresError
from server import Refused, Row, Server, poll

COLUMNS = {
    "sales": "id INTEGER, shop SMALLINT, units INTEGER, serial BIGINT, price DECIMAL(10,2), rate NUMERIC, "
    "weight DOUBLE PRECISION, note TEXT, code VARCHAR(4), paid BOOLEAN, sold DATE, at TIMESTAMP, seen TIMESTAMPTZ, "
    "opens TIME, wait INTERVAL, token UUID, tags TEXT[], sizes INTEGER[], extra JSONB",
    "shops": "shop INTEGER, name TEXT, fee DECIMAL(6,3), area DOUBLE PRECISION, opened DATE",
}
SALES = 24
EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
TIMESTAMP = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d+))?(?:Z|\+00:00)?")
#: Expressions per statement. PostgreSQL runs each alone first, because one failure fails its whole statement.
BATCH = 20


def tables() -> dict[str, list[Row]]:
    """Rows with NULLs, whole floats, repeated keys and ties for rounding."""
    rng = random.Random(1)
    sales = []
    for number in range(SALES):
        at = datetime(2024, 1, 15) + timedelta(
            hours=rng.randrange(-30, 4000, 5) * (number % 3), milliseconds=number % 4 * 500
        )
        at += timedelta(hours=number)
        row = {
            "shop": rng.randrange(1, 6),
            "units": rng.randrange(-9, 30),
            "serial": rng.choice([7, -3, 40, 5_000_000_000, 9_007_199_254_740_993]),
            "price": Decimal(rng.choice(["0.10", "0.07", "2.50", "12.00", "-3.50", "199.99"])),
            "rate": Decimal(rng.choice(["0.05", "0.5", "1.125", "3"])),
            "weight": rng.choice([7.0, 2.5, -1.5, 0.25, 100.0]),
            "note": rng.choice(["a,b", "Hello", "it's", "über", "12", ""]),
            "code": rng.choice(["DE", "FR", "13-a"]),
            "paid": rng.random() < 0.5,
            "sold": (at.date() + timedelta(days=rng.randrange(40))).isoformat(),
            "at": at.isoformat(),
            "seen": (at + timedelta(minutes=90)).isoformat() + "+02:00",
            "opens": rng.choice(["08:00:00", "09:30:15"]),
            "wait": rng.choice(["PT90M", "P1DT2H", "PT0.5S"]),
            "token": rng.choice(["67E55044-10B1-426F-9247-BB680E5FE0C8", "00000000-0000-4000-8000-000000000001"]),
            "tags": rng.sample(["x", "y", "z"], rng.randrange(1, 4)),
            "sizes": [rng.randrange(9) for _ in range(3)],
            "extra": {"n": number, "list": ["p", "q"]},
        }
        sales.append({"id": number, **{name: value for name, value in row.items() if rng.random() < 0.88}})
    shops = [
        {"shop": shop, "name": name, "fee": Decimal(fee), "area": area, "opened": opened}
        for shop, name, fee, area, opened in [
            (1, "North", "0.100", 7.0, "2023-12-31"),
            (2, "South", "2.500", 2.5, "2024-02-29"),
            (3, "East", "12.000", 100.0, "2024-01-15"),
            (9, "Idle", "0.001", 9.0, "2020-01-01"),
        ]
    ]
    return {"sales": sales, "shops": shops}


def as_stored(row: Row, number: int) -> Row:
    """Varies the forms in which producers store values."""

    def form(name: str, value: Any) -> Any:
        if isinstance(value, Decimal):
            return [float(value), str(value), {"$numberDecimal": str(value)}][number % 3]
        if name == "serial":
            return [str(value), {"$numberLong": str(value)}][number % 2]
        if name == "at":
            millis = (datetime.fromisoformat(value + "+00:00") - EPOCH) // timedelta(milliseconds=1)
            return [value, millis, {"$timestamp": value + "Z"}, value.replace("T", " ")][number % 4]
        return value

    return {name.upper() if number % 5 == 0 else name: form(name, value) for name, value in row.items()}


def is_same(ours: Any, theirs: Any) -> bool:
    if isinstance(theirs, list):
        return isinstance(ours, list) and len(ours) == len(theirs) and all(map(is_same, ours, theirs))
    if isinstance(theirs, dict):
        return (
            isinstance(ours, dict)
            and ours.keys() == theirs.keys()
            and all(is_same(ours[key], theirs[key]) for key in ours)
        )
    if isinstance(theirs, (int, Decimal)) and not isinstance(theirs, bool):
        # A plain row has a decimal as a string if a double would lose digits.
        if ours is None or isinstance(ours, (bool, list, dict)) or not re.fullmatch(r"[-+.\de]+", str(ours)):
            return False
        return math.isclose(Decimal(str(ours)), theirs, rel_tol=1e-12, abs_tol=1e-12)
    if isinstance(theirs, str) and isinstance(ours, str):
        times = [TIMESTAMP.fullmatch(text) for text in (ours, theirs)]
        if times[0] and times[1]:
            return len({(time[1], (time[2] or "").rstrip("0")) for time in times if time}) == 1
    return type(ours) is type(theirs) and ours == theirs


class Pair:
    """A server and PostgreSQL with the same tables."""

    def __init__(self, server: Server, oracle: Postgres) -> None:
        self.server, self.oracle = server, oracle
        for name, rows in tables().items():
            oracle.load(name, COLUMNS[name], rows)
            server.execute(f"CREATE STREAM {name} ({COLUMNS[name]})")
            records = [{"data": as_stored(row, number)} for number, row in enumerate(rows)]
            server.request(f"/v1/streams/{name}/records", records)

    def compare(self, select: str, as_view: bool = False, ours: str | None = None) -> str | None:
        """Returns the first difference between the results, whose order does not count.

        With `ours`, the server runs that statement instead, and may warn.
        """
        expected = self.oracle.read(select)
        try:
            answer = self.server.through_view(select) if as_view else self.server.read(ours or select)
        except Refused as error:
            return f"{select}\n      refused: {error}"
        where = f"{select}{' (as a view)' if as_view else ''}\n      "
        if ours:
            where += f"as {ours}\n      "
        elif answer.failures:
            return f"{where}failed: {answer.failures}"
        rows = [list(row.values()) for row in answer.rows]
        for row in expected:
            wanted = list(row.values())
            match = next((index for index, found in enumerate(rows) if is_same(found, wanted)), None)
            if match is None:
                near = [found for found in rows if is_same(found[0], wanted[0])] or rows
                return f"{where}expected {json.dumps(wanted, default=str)}, found {json.dumps(near[:3])}"
            del rows[match]
        return f"{where}unexpected {json.dumps(rows[0])}" if rows else None

    def compare_columns(self, template: str, expressions: list[str]) -> list[str]:
        """Compares expressions in batches, and singly in a batch that differs. `template` has `{}` for the columns."""
        problems = []
        for first in range(0, len(expressions), BATCH):
            batch = [f"{expression} AS c{index}" for index, expression in enumerate(expressions[first : first + BATCH])]
            problem = self.compare(template.format(", ".join(batch)))
            if problem:
                singly = [self.compare(template.format(column)) for column in batch]
                problems += [found for found in singly if found] or [problem]
        return problems

    def is_valid(self, select: str) -> bool:
        try:
            self.oracle.read(select)
        except PostgresError:
            return False
        return True


@contextmanager
def started() -> Iterator[Pair]:
    with servers.started() as server, postgres.started() as oracle:
        yield Pair(server, oracle)


def everyday(pair: Pair) -> Iterator[str | None]:
    yield from pair.compare_columns("SELECT id, {} FROM sales", EXPRESSIONS)
    for select in QUERIES + GROUPED:
        yield pair.compare(select)
    for select in GROUPED:
        yield pair.compare(select, as_view=True)
    for select, message in FAILING:
        failures = pair.server.read(select).failures
        yield None if message in str(failures) and not pair.is_valid(select) else f"{select}\n      counted: {failures}"
    for select, message in REFUSED:
        if pair.is_valid(select):
            yield f"{select}\n      PostgreSQL accepts it"
        try:
            pair.server.read(select)
            yield f"{select}\n      accepted"
        except Refused as error:
            yield None if message in str(error) else f"{select}\n      refused with: {error}"


def stacked(pair: Pair) -> Iterator[str | None]:
    """The columns of a view and of a result stream keep their types."""
    for kind, name, select, read in STACKED:
        pair.oracle.execute(f"CREATE VIEW {name} AS {select}")
        pair.server.execute(f"CREATE {kind} {name} AS {select}")
        count = f"SELECT COUNT(*) AS n FROM {name}"
        poll(f"the rows of {name}", lambda count=count: pair.compare(count) is None or None)
        yield pair.compare(read)


def generated(pair: Pair, seed: int) -> Iterator[str | None]:
    """Statements that fail in PostgreSQL, as by an overflow, are skipped."""
    generator = Generator(random.Random(seed))
    template = "SELECT id, {} FROM sales"
    expressions = [generator.any() for _ in range(2 * BATCH)]
    yield from pair.compare_columns(template, [one for one in expressions if pair.is_valid(template.format(one))])
    for select, can_be_view in generator.queries():
        if pair.is_valid(select):
            yield pair.compare(select) or (pair.compare(select, as_view=True) if can_be_view else None)


def check(seeds: range) -> str | None:
    with started() as pair:
        problems = [problem for problem in [*everyday(pair), *stacked(pair)] if problem]
        for seed in seeds:
            problems += [f"HSTREAM_TEST_SEED={seed}: {problem}" for problem in generated(pair, seed) if problem]
    return "\n    ".join(problems) or None
