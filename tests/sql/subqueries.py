"""Compares subqueries and the resolution of names with PostgreSQL."""

from __future__ import annotations

import random
from collections import Counter
from decimal import Decimal
from typing import Any, Iterator

import postgres
from postgres import Postgres, PostgresError
from server import Refused, Row, Server, started
from subquery_statements import NAMES, REFUSED, STATEMENTS

COLUMNS = {"t": "id BIGINT, k BIGINT, v BIGINT, d DECIMAL(6,1)", "u": "id BIGINT, k BIGINT, w BIGINT, s TEXT"}
ROWS = 12
ROUNDS_OF_CHANGES = 2
#: Each change updates every view, so a server has only this many at a time.
VIEWS_AT_ONCE = 30


def random_row(rng: random.Random, table: str, key: int) -> Row:
    def value(*choices: Any) -> Any:
        return rng.choice([None, *choices])

    row = {"id": key, "k": value(1, 2, 3, 4)}
    if table == "t":
        return {**row, "v": value(*range(6)), "d": value(0.5, 1.5, 2, 3.5)}
    return {**row, "w": value(*range(6)), "s": value(*"abcd")}


def insert(table: str, rows: list[Row]) -> str:
    lists = (", ".join("NULL" if value is None else repr(value) for value in row.values()) for row in rows)
    return f"INSERT INTO {table} VALUES " + ", ".join(f"({values})" for values in lists)


def comparable(rows: list[Row]) -> Counter[tuple[Any, ...]]:
    def plain(value: Any) -> Any:
        return round(float(value), 9) if isinstance(value, (float, Decimal)) else value

    return Counter(tuple((name.lower(), plain(value)) for name, value in row.items()) for row in rows)


def differences(server: Server, oracle: Postgres, statements: dict[str, str]) -> Iterator[str]:
    """Compares the result of each statement in PostgreSQL with that of the read that it maps to."""
    for select, read in statements.items():
        try:
            answer = server.read(read)
        except Refused as error:
            yield f"{select}: refused: {error}"
            continue
        found, expected = comparable(answer.rows), comparable(oracle.read(select))
        if found != expected or answer.failures:
            extra, missing = list(found - expected)[:3], list(expected - found)[:3]
            yield f"{select}: extra {extra}, missing {missing} {answer.failures}"


def refusals(server: Server, oracle: Postgres) -> Iterator[str]:
    for select, message in REFUSED.items():
        try:
            oracle.execute(select)
            yield f"{select}: PostgreSQL accepts it"
        except PostgresError:
            pass
        try:
            yield f"{select}: accepted with {server.read(select)}"
        except Refused as error:
            if message not in str(error):
                yield f"{select}: {error}"


def stored(oracle: Postgres, tables: dict[str, list[Row]], is_declared: bool) -> Iterator[str]:
    with started() as server:
        for table, rows in tables.items():
            if is_declared:
                server.execute(f"CREATE STREAM {table} ({COLUMNS[table]})")
                server.execute(insert(table, rows))
            else:
                server.load(table, rows)
        selects = STATEMENTS + NAMES if is_declared else STATEMENTS
        yield from differences(server, oracle, {select: select for select in selects})
        if is_declared:
            yield from refusals(server, oracle)


def views(oracle: Postgres, tables: dict[str, list[Row]], rng: random.Random) -> Iterator[str]:
    """Keeps each statement as a view while rows change, and across a crash."""
    with started() as server:
        for table, rows in tables.items():
            server.execute(f"CREATE TABLE {table} ({COLUMNS[table]}, PRIMARY KEY (id))")
            server.execute(insert(table, rows))
        for first in range(0, len(STATEMENTS), VIEWS_AT_ONCE):
            names = {}
            for number, select in enumerate(STATEMENTS[first : first + VIEWS_AT_ONCE], first):
                try:
                    server.execute(f"CREATE VIEW view_{number} AS {select}")
                    names[select] = f"view_{number}"
                except Refused as error:
                    yield f"{select}: refused: {error}"
            reads = {select: f"SELECT * FROM {name}" for select, name in names.items()}
            yield from differences(server, oracle, reads)
            for round_number in range(ROUNDS_OF_CHANGES):
                for table in tables:
                    keys = rng.sample(range(ROWS), 6)
                    delete = f"DELETE FROM {table} WHERE id IN ({', '.join(map(str, keys))})"
                    upsert = insert(table, [random_row(rng, table, key) for key in keys[:4]])
                    oracle.execute(delete)
                    oracle.execute(upsert)
                    server.execute(f"{upsert} WITH (STRICT = FALSE)")
                    server.execute(f"DELETE FROM {table} WHERE id IN ({keys[4]}, {keys[5]})")
                if round_number == 0:
                    server.kill()
                    server.start()
                yield from differences(server, oracle, reads)
            for name in names.values():
                server.execute(f"DROP VIEW {name}")


def check(seed: int, kind: str) -> str | None:
    """`kind` is "declared streams", "undeclared streams" or "views"."""
    rng = random.Random(seed)
    tables = {table: [random_row(rng, table, key) for key in range(ROWS)] for table in COLUMNS}
    with postgres.started() as oracle:
        for table, rows in tables.items():
            oracle.load(table, COLUMNS[table], rows)
        problems = views(oracle, tables, rng) if kind == "views" else stored(oracle, tables, kind == "declared streams")
        return "\n    ".join(problems) or None
