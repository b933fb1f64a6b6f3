"""Runs one writer's generated statements on a table here and in PostgreSQL, and compares rows, counts and errors."""

from __future__ import annotations

import random
from decimal import Decimal
from typing import Any

import postgres
from postgres import Postgres, PostgresError
from server import Refused, Row, Server, started

STATEMENTS_PER_SEED = 30
SETUP = [
    """CREATE TABLE items (shop TEXT, id INT, cents INT NOT NULL DEFAULT 100, stock SMALLINT, price DECIMAL(6,2),
        day DATE, note TEXT, PRIMARY KEY (shop, id))""",
    "CREATE TABLE offers (id INT PRIMARY KEY, cents INT)",
    "INSERT INTO offers VALUES (1, 10), (2, NULL), (4, 105), (-2, 7)",
    "CREATE VIEW shops AS SELECT shop, COUNT(stock) AS n, SUM(price) AS price, MAX(cents) AS top FROM items GROUP BY 1",
    "CREATE VIEW offered AS SELECT shop, id, items.cents > offers.cents AS is_lower FROM items JOIN offers USING (id)",
]
#: The values that a statement assigns to each column. Some fail for some rows.
VALUES = {
    "cents": "cents * 1.1; cents + {n}; cents * 100000; cents / stock; price; stock; DEFAULT; {n}.5; '{n}'"
    "; (SELECT MAX(o.cents) FROM offers o WHERE o.id <= items.id)",
    "stock": "stock - 1; cents; NULL; {n}; id % 3; cents / 8.0",
    "price": "price * 1.075; cents / 3.0; price * 40; {n}.125; cents",
    "day": "day + {n}; TIMESTAMP '2026-03-01 23:30:00'; day + INTERVAL '36 hours'; '2026-02-28'",
    "note": "note || 'x'; cents; price; UPPER(shop); NULL; day",
}
CONDITIONS = """shop = 'a' AND id = {n}; shop = 'ab' AND id = {n} AND stock > 0; shop = 'a' AND id IN ({n}, 1, 1);
    shop = 'a' AND id > {n}; shop > 'a'; id BETWEEN -1 AND {n}; stock IS NULL; NOT stock > {n}; cents > 104 OR id = {n};
    note LIKE '%x'; id IN (SELECT id FROM offers); cents NOT IN (SELECT cents FROM offers); shop = 'a' AND id < {n}.5;
    EXISTS (SELECT 1 FROM offers o WHERE o.id = items.id AND o.cents > 8); cents < (SELECT AVG(cents) FROM items)"""
CONFLICTS = """DO NOTHING; DO UPDATE SET cents = items.cents + EXCLUDED.cents;
    DO UPDATE SET stock = EXCLUDED.stock WHERE items.stock < EXCLUDED.stock"""


def generate(draw: random.Random) -> str:
    def one_of(choices: str) -> str:
        return draw.choice(choices.split(";")).strip().format(n=draw.randint(-2, 5))

    def row() -> str:
        values = ["'a'; 'ab'; ''", "{n}", "100; 105; DEFAULT; {n}", "{n}; NULL", "9.995; {n}; NULL", "'2026-01-31'"]
        return f"({', '.join(map(one_of, values))}, 'n')"

    where = f" WHERE {one_of(CONDITIONS)}" if draw.random() < 0.9 else ""
    insert = f"INSERT INTO items VALUES {', '.join(row() for _ in range(draw.randint(1, 4)))}"
    assigned = ", ".join(f"{name} = {one_of(VALUES[name])}" for name in draw.sample(list(VALUES), draw.randint(1, 2)))
    weights = {
        insert: 2,
        f"{insert} ON CONFLICT (shop, id) {one_of(CONFLICTS)}": 5,
        one_of("INSERT INTO items (shop, id, cents) SELECT 'b', id, cents * 1.5 FROM offers WHERE id > {n}"): 1,
        f"UPDATE items SET {assigned}{where}": 10,
        f"DELETE FROM items{where}": 2,
    }
    return draw.choices(list(weights), list(weights.values()))[0]


def comparable(rows: list[Row]) -> list[Any]:
    def value(field: Any) -> Any:
        return float(field) if isinstance(field, (int, Decimal)) else field

    return sorted(([value(field) for field in row.values()] for row in rows), key=repr)


def compare(server: Server, oracle: Postgres, draw: random.Random) -> str | None:
    statement, returning = generate(draw), draw.choice(["", "", " RETURNING *", " RETURNING id, cents % 7 AS rest"])
    # Outside the strict mode, INSERT is an upsert.
    is_strict = statement.startswith("INSERT") or draw.choice([True, False])
    sql = statement + returning + ("" if is_strict else " WITH (STRICT = FALSE)")
    ours: Any
    theirs: Any
    try:
        rows = oracle.change(statement + (returning or " RETURNING id"))
        theirs = comparable(rows if returning else [{"row_count": len(rows)}])
    except PostgresError as error:
        theirs = error
    try:
        ours = comparable(server.execute(sql))
    except Refused as error:
        ours = error
    if ours != theirs and not (isinstance(ours, Refused) and isinstance(theirs, PostgresError)):
        return f"{sql} gives {ours}, and in PostgreSQL {theirs}"
    for select in ("SELECT * FROM items", f"SELECT * FROM {draw.choice(['shops', 'offered'])}"):
        ours, theirs = comparable(server.execute(select)), comparable(oracle.read(select))
        if ours != theirs:
            return f"after {sql}, {select} gives {ours}, and in PostgreSQL {theirs}"
    return None


def check(seeds: range) -> str | None:
    problems = []
    with started() as server, postgres.started() as oracle:
        for statement in SETUP:
            server.execute(statement + (" WITH (SHARDS = 3)" if statement.startswith("CREATE TABLE") else ""))
            oracle.execute(statement)
        for seed in seeds:
            draw = random.Random(seed)
            outcomes = (compare(server, oracle, draw) for _ in range(STATEMENTS_PER_SEED))
            problem = next(filter(None, outcomes), None)
            if problem:
                problems.append(f"HSTREAM_TEST_SEED={seed}: {problem}")
            server.execute("TRUNCATE items")
            oracle.execute("TRUNCATE items")
    return "\n    ".join(problems) or None
