"""The tables, views and change streams of `view_stacks.py`. SQLite can run every SELECT but `LATEST`."""

from __future__ import annotations

import random

SOURCES = [
    "CREATE TABLE items (id INT PRIMARY KEY, g INT, v INT) WITH (SHARDS = 4)",
    "CREATE TABLE kinds (g INT PRIMARY KEY, w INT) WITH (SHARDS = 2)",
    "CREATE STREAM events (id INT, v INT) WITH (SHARDS = 4)",
    "CREATE STREAM rejects",
]
IDS, GROUPS, VALUES = 300, 8, 50
#: The stream is not partitioned by id.
LATEST = "SELECT id, LATEST_BY_OFFSET(v) AS v FROM events GROUP BY id"

#: The versions of each view, after those that it reads. `{n}` is a random value. All have the same columns.
VIEWS = {
    "base": ["SELECT id, g, v FROM items WHERE v > {n}", "SELECT id, g, v + {n} AS v FROM items WHERE id % 3 > 0"],
    "sums": ["SELECT g, SUM(v) AS v FROM base GROUP BY g", "SELECT g, MAX(v) AS v FROM base WHERE g < 5 GROUP BY g"],
    "weighted": [
        "SELECT b.id, b.g, b.v * k.w AS v FROM base b JOIN kinds k ON k.g = b.g",
        "SELECT b.id, b.g, k.w AS v FROM base b LEFT JOIN kinds k ON k.g = b.g AND k.w > {n}",
    ],
    "diamond": ["SELECT w.id, s.v - w.v AS v FROM weighted w JOIN sums s ON s.g = w.g WHERE w.id > {n}"],
    "leaders": ["SELECT id, v FROM diamond WHERE v > {n} ORDER BY v DESC, id LIMIT 10"],
    "recent": ["SELECT id, v FROM latest WHERE v > {n}"],
    "mixed": ["SELECT r.id, r.v + b.v AS v FROM recent r JOIN base b ON b.id = r.id WHERE b.id > {n}"],
    "guarded": ["SELECT id, v FROM items WHERE v > {n}"],
}
#: The versions of each change stream. The table `NAME_copy` follows it.
CHANGES = {
    "direct": ["SELECT * FROM items WHERE v > {n}", "SELECT id, v + {n} AS v FROM items WHERE id % 2 = 0"],
    "stacked": ["SELECT id, v FROM diamond", "SELECT id, v FROM mixed", "SELECT id, v FROM leaders"],
    "computed": [
        "SELECT i.id, k.w AS v FROM items i LEFT JOIN kinds k ON k.g = i.g WHERE i.v > {n}",
        "SELECT v AS id, COUNT(*) AS v FROM items WHERE v > {n} GROUP BY items.v",
        "SELECT id, v FROM recent WHERE id > {n} UNION ALL SELECT -1 - g, w FROM kinds",
    ],
}
#: The continuous `INSERT` of each filled table.
FILLED = {"filled": "SELECT id, v FROM weighted"}
EXPORTED = "sums"
OPTIONS = {
    "guarded": ["DEAD_LETTER_STREAM = rejects"],
    **{name: ["CHANGE_COLUMN = 'op'", "SHARDS = 3"] for name in CHANGES},
}

#: The relations that can have an index on `v`, and reads that can use it.
INDEXED = ["items", "sums", "weighted", "latest", "direct_copy"]
INDEX_READS = [
    "SELECT {columns} FROM {name} WHERE v = {n}",
    "SELECT {columns} FROM {name} WHERE v > {n} AND v <= {n} * 20",
    "SELECT v FROM {name} WHERE v IS NOT NULL ORDER BY v DESC LIMIT 5",
]


def version(draw: random.Random, name: str) -> str:
    return draw.choice({**VIEWS, **CHANGES}[name]).format(n=draw.randrange(VALUES * 2 // 3))


def create(name: str, select: str, *options: str) -> str:
    listed = ", ".join([*OPTIONS.get(name, []), *options])
    kind = "VIEW" if name in VIEWS else "STREAM"
    return f"CREATE OR REPLACE {kind} {name} AS {select}" + (f" WITH ({listed})" if listed else "")


def change(draw: random.Random) -> str:
    first, group, value = draw.randrange(IDS), draw.randrange(GROUPS), draw.randrange(VALUES)
    rows = ", ".join(f"({key}, {draw.randrange(GROUPS)}, {draw.randrange(VALUES)})" for key in range(first, first + 9))
    weighted = {
        f"INSERT INTO items (id, g, v) VALUES {rows} ON CONFLICT (id) DO UPDATE SET g = EXCLUDED.g, v = EXCLUDED.v": 3,
        f"DELETE FROM items WHERE id BETWEEN {first} AND {first + 4}": 4,
        f"UPDATE items SET v = (v + 17) % {VALUES}, g = {group} WHERE v = {value}": 2,
        f"INSERT INTO kinds VALUES ({group}, {value}) ON CONFLICT (g) DO UPDATE SET w = EXCLUDED.w": 2,
        f"DELETE FROM kinds WHERE g = {group}": 0.5,
    }
    return draw.choices(list(weighted), list(weighted.values()))[0]
