"""Compares strict mode, and the grammar of applications, with PostgreSQL."""

from __future__ import annotations

from typing import Iterator

import declared
import strict_statements as statements
from declared import Pair
from server import Refused, Server

STRICT = " WITH (STRICT = TRUE)"
LOOSE = "id INT, shop INT, units INT, weight FLOAT8, note TEXT, paid BOOLEAN, at TEXT, tags TEXT[], extra JSONB"
TABLES = [
    "CREATE TABLE public.stores (shop INT PRIMARY KEY, name TEXT, fee DECIMAL(5,2))",
    "CREATE TABLE visits (id INT PRIMARY KEY, shop INT, wait INTERVAL)",
    "INSERT INTO public.stores VALUES (1, 'North', 0.5), (2, 'South', 2), (3, NULL, 12.5), (9, 'Idle', NULL)",
    "INSERT INTO visits VALUES (1, 1, '1 day'), (2, 1, '24 hours'), (3, 2, '1 mon'), (4, 2, '30 days'), "
    "(5, 2, NULL), (6, 3, '90 minutes'), (7, NULL, '2 days -24 hours')",
]
CHANGES = [
    "UPDATE public.stores SET name = 'West', fee = 7 WHERE shop = 1",
    "DELETE FROM public.visits WHERE id IN (1, 6)",
    "INSERT INTO visits VALUES (8, 9, '720 hours')",
]


def refusal(server: Server, sql: str, message: str) -> str | None:
    try:
        server.execute(sql)
    except Refused as error:
        return None if message in str(error) else f"{sql}\n      refused with: {error}"
    return f"{sql}\n      accepted"


def load(pair: Pair) -> None:
    rows = declared.tables()["sales"]
    names = [column.split()[0] for column in LOOSE.split(", ")]
    rows = [{name: row.get(name) for name in names} | {"weight": row["id"] + 0.5} for row in rows]
    pair.oracle.load("loose", LOOSE, rows)
    pair.server.load("loose", rows)
    for sql in TABLES:
        pair.oracle.execute(sql)
        pair.server.execute(sql)


def comparisons(pair: Pair) -> Iterator[str | None]:
    constants = [f"SELECT {constant} AS c" for constant in statements.CONSTANTS]
    undeclared = [f"SELECT id, {expression} AS c FROM loose" for expression in statements.UNDECLARED_EXPRESSIONS]
    for select in constants + undeclared:
        yield pair.compare(select, ours=select + STRICT)
    for select, message in statements.FAILING + statements.REFUSED:
        yield f"{select}\n      PostgreSQL accepts it" if pair.is_valid(select) else None
        yield refusal(pair.server, select + STRICT, message)
    for select, _ in statements.FAILING:
        pair.server.read(select + " WITH (STRICT = FALSE)")

    cases = [(select, STRICT) for select in statements.UNDECLARED_GROUPED + statements.SERIES]
    cases += [(select, "") for select in statements.GRAMMAR]
    for number, (select, option) in enumerate(cases):
        yield pair.compare(select, ours=select + option)
        try:
            pair.server.execute(f"CREATE VIEW public.v{number} AS {select}{option}")
        except Refused as error:
            yield f"{select}\n      refused as a view: {error}"
    for sql in CHANGES:
        pair.oracle.execute(sql)
        pair.server.execute(sql)
    for number, (select, _) in enumerate(cases):
        yield pair.compare(select, ours=f"SELECT * FROM public.v{number}")


def check() -> str | None:
    with declared.started() as pair:
        load(pair)
        return "\n    ".join(filter(None, comparisons(pair))) or None
