"""Checks the rules for names and subqueries that PostgreSQL has no answer for."""

from __future__ import annotations

from typing import Iterator

from server import Refused, Row, Server, started

SETUP = [
    "CREATE STREAM d (Id BIGINT, k BIGINT, v BIGINT)",
    "INSERT INTO d VALUES (1, 1, 1), (2, 1, 3), (3, 2, 7)",
    "CREATE STREAM e (at TIMESTAMP)",
    "INSERT INTO e VALUES ('2026-01-05 10:00'), ('2026-01-05 10:30'), ('2026-01-05 11:00')",
    "CREATE STREAM s",
    "INSERT INTO s (k, w) VALUES (1, 5), (3, 7)",
    "CREATE VIEW sums AS SELECT k, SUM(w) AS Total FROM s GROUP BY k",
    "CREATE VIEW tops AS SELECT k AS line, MAX(w) AS top FROM s GROUP BY k",
    "CREATE VIEW counts AS SELECT k, COUNT(*) AS Num FROM d GROUP BY k",
]

#: The fields of each row must have this order too.
RESULTS: dict[str, list[Row]] = {
    "SELECT ID, d.K, v, v, v + k, 1 AS v FROM d WHERE id = 3": [
        {"Id": 3, "k": 2, "v": 7, "v_4": 7, "v+k": 9, "v_6": 1}
    ],
    "SELECT num / 2 AS half, NUM FROM counts WHERE K = 2": [{"half": 0, "Num": 1}],
    "SELECT COUNT(*) AS n, (SELECT COUNT(*) FROM e AS x WHERE at >= WINDOW_START) AS later "
    "FROM TUMBLE(e, AT, INTERVAL 1 HOUR) GROUP BY Window_Start ORDER BY window_start": [
        {"n": 2, "later": 3},
        {"n": 1, "later": 1},
    ],
    # In a mixed statement, only the declared columns follow PostgreSQL.
    "SELECT ID, V / 2 AS a, w / 2 AS b FROM d JOIN s ON s.k = D.K WHERE id = 2": [{"Id": 2, "a": 1, "b": 2.5}],
    "SELECT X.half FROM (SELECT v / 2 AS Half, k FROM d WHERE id = 2) AS x, s WHERE s.k = x.k": [{"Half": 1}],
    "SELECT * FROM d JOIN s ON s.w = d.v": [{"s.k": 3, "w": 7, "Id": 3, "k": 2, "v": 7}],
    "SELECT w, (SELECT SUM(V) FROM d WHERE K = s.k) AS n FROM s ORDER BY w": [{"w": 5, "n": 4}, {"w": 7, "n": None}],
    # The columns of any view are known, so plain names reach the outer query.
    "SELECT line FROM tops WHERE EXISTS (SELECT 1 FROM sums WHERE k = line AND Total > 5)": [{"line": 3}],
    "SELECT (SELECT COUNT(*) FROM sums WHERE k < line) AS n FROM tops ORDER BY n": [{"n": 0}, {"n": 1}],
    # Over an undeclared stream, a plain name stays a field of the innermost stream.
    "SELECT (SELECT COUNT(*) FROM s WHERE k = line) AS n FROM tops WHERE line = 1": [{"n": 0}],
    "SELECT * FROM s WHERE w > (SELECT MIN(x.w) FROM s AS x WHERE x.k < s.k)": [{"k": 3, "w": 7}],
    "SELECT COUNT(*) AS n, (SELECT MAX(top) FROM tops) AS top FROM s WHERE w > 9": [{"n": 0, "top": 7}],
}

REFUSALS = {
    "SELECT total FROM sums JOIN tops ON k = line": "did you mean Total?",
    "SELECT d.vv FROM d JOIN s ON s.k = d.k": "d has no column vv",
}


def outcome(server: Server, select: str) -> list[list[tuple[str, object]]] | str:
    try:
        return [list(row.items()) for row in server.read(select).rows]
    except Refused as error:
        return str(error)


def problems(server: Server) -> Iterator[str]:
    for select, rows in RESULTS.items():
        found = outcome(server, select)
        if found != [list(row.items()) for row in rows]:
            yield f"{select}: {found}"
    for select, message in REFUSALS.items():
        found = outcome(server, select)
        if message not in found:
            yield f"{select}: {found}"

    answer = server.read("SELECT w, (SELECT v FROM d WHERE d.k = s.k) AS v FROM s")
    if not any("has 2 rows" in failure for failure in answer.failures) or any(row.get("v") for row in answer.rows):
        yield f"a value with two rows: {answer}"

    # Each record of a stream is looked up once.
    select = (
        "SELECT w, (SELECT COUNT(*) FROM counts WHERE counts.k = s.k) AS n FROM s "
        "WHERE w NOT IN (SELECT Num FROM counts)"
    )
    with server.push(f"{select} EMIT CHANGES") as rows:
        server.execute("INSERT INTO s (k, w) VALUES (1, 2), (1, 8), (9, NULL), (9, 9)")
        first = [next(rows), next(rows)]
        if first != [{"w": 8, "n": 1}, {"w": 9, "n": 0}]:
            yield f"{select}: {first}"


def check() -> str | None:
    with started() as server:
        for statement in SETUP:
            server.execute(statement)
        return "\n    ".join(problems(server)) or None
