"""Checks the failures of strict queries, and the options of replacements. PostgreSQL has no answer for these."""

from __future__ import annotations

from typing import Any

from server import Server, poll, started
from strict import STRICT, refusal


def run(server: Server, *statements: str) -> str:
    """Returns the warnings of the statements."""
    return " ".join(row.get("warning", "") for sql in statements for row in server.execute(sql)).strip()


def expect(server: Server, select: str, *rows: list[Any]) -> None:
    found = [list(row.values()) for row in server.execute(select)]
    assert found == list(rows), f"{select}: {found}"


def refuse(server: Server, sql: str, message: str) -> None:
    problem = refusal(server, sql, message)
    assert problem is None, problem


def trouble(server: Server, query: str) -> str:
    def aborted() -> str | None:
        settings = server.describe_query(query)["settings"]
        return settings["trouble"] if settings["status"] == "TASK_ABORTED" else None

    return poll(f"the stop of {query}", aborted)


def a_bad_record_fails_every_select_list(server: Server) -> None:
    server.load("typed", [{"id": 1, "units": 2}, {"id": 2, "units": "many"}])
    run(server, "ALTER STREAM public.typed ADD COLUMN id INT, ADD COLUMN units INT", "CREATE STREAM bad")
    expect(server, "SELECT COUNT(*) FROM typed", [2])
    for select in ["SELECT COUNT(*) FROM typed", "SELECT a.id FROM typed a LEFT JOIN typed b USING (id)"]:
        refuse(server, select + STRICT, "column units")
    options = "STRICT = TRUE, DEAD_LETTER_STREAM = public.bad"
    run(server, f"CREATE VIEW fitting AS SELECT COUNT(*) AS n FROM typed WITH ({options})")
    expect(server, "SELECT n FROM fitting", [1])
    run(server, "CREATE VIEW inverse AS SELECT 1 AS one, 1 / COUNT(*) AS q FROM typed" + STRICT)
    refuse(server, "SELECT one FROM inverse", "division by zero")


def a_query_stops_until_its_errors_are_skipped_or_corrected(server: Server) -> None:
    create = "CREATE OR REPLACE STREAM shares AS SELECT {} AS q FROM parts" + STRICT
    run(server, "CREATE STREAM parts", create.format("7 / n"), "INSERT INTO parts (n) VALUES (2), (0)")
    assert "division by zero" in trouble(server, "shares") and server.rows("shares") == []
    run(server, "RESUME QUERY shares WITH (SKIP_ERRORS = TRUE)")
    assert poll("results", lambda: server.rows("shares") or None) == [{"q": 3}, {"q": None}]
    server.kill()
    server.start()
    run(server, "ALTER QUERY public.shares SET (HOLD_RECORDS = TRUE)")
    assert STRICT in str(server.execute("SHOW CREATE QUERY public.shares"))
    run(server, "INSERT INTO parts (n) VALUES (0)")
    assert "SKIP_ERRORS" in trouble(server, "shares")
    run(server, create.format("7 / GREATEST(n, 1)"))
    assert poll("a further result", lambda: server.rows("shares")[2:] or None) == [{"q": 7}]


def a_view_over_tables_recovers_with_its_row(server: Server) -> None:
    run(server, "CREATE TABLE ratios (id INT PRIMARY KEY, n INT)" + STRICT, "INSERT INTO ratios VALUES (1, 2), (2, 0)")
    refuse(server, "INSERT INTO public.ratios VALUES (1, 3)", "duplicate key")
    run(server, "CREATE VIEW total AS SELECT SUM(8 / n) AS s FROM ratios")
    refuse(server, "SELECT s FROM total", "division by zero")
    server.kill()
    server.start()
    refuse(server, "SELECT s FROM total, ratios", "division by zero")
    run(server, "INSERT INTO ratios VALUES (2, 8) WITH (STRICT = FALSE)")
    expect(server, "SELECT s FROM total", [5])


def released_spellings_keep_their_meaning(server: Server) -> None:
    server.load("words", [{"all": 5, "public": {"words": {"all": 6}}}])
    expect(server, "SELECT all - 1 AS a, public.words.all AS b FROM words", [4, 6])
    run(server, "CREATE STREAM plain", "INSERT INTO plain (a, b, c) VALUES (0.5, 7 / 2, 1.5::DECIMAL)" + STRICT)
    expect(server, "SELECT TYPEOF(a), b, TYPEOF(c) FROM plain", ["FLOAT", 3, "DECIMAL"])
    series = server.read("SELECT GENERATE_SERIES(1, 2) AS a FROM words")
    assert series.rows == [{"a": [1, 2]}] and "gives one array" in str(series.failures), series


def a_replacement_refuses_to_lose_state_or_rebuilds(server: Server) -> None:
    create = "CREATE OR REPLACE {} AS SELECT COUNT(*) AS n{} FROM events"
    run(server, "CREATE STREAM events", create.format("STREAM counted", ""))
    run(server, create.format("VIEW counts", "") + " WITH (START = LATEST)")
    run(server, "INSERT INTO events (v) VALUES (3), (4)")
    expect(server, "SELECT * FROM counts", [2])
    refuse(server, create.format("VIEW counts", ", SUM(v)") + " WITH (STATE = KEEP)", "was not replaced")
    refuse(server, create.format("STREAM counted", ", SUM(v)"), "a second time")
    expect(server, "SELECT * FROM counts", [2])
    assert run(server, create.format("VIEW counts", ", SUM(v)")) == ""
    expect(server, "SELECT * FROM counts", [2, 7])


def one_statement_updates_all_readers(server: Server) -> None:
    base = "CREATE OR REPLACE VIEW base AS SELECT {} FROM items WITH (CASCADE = TRUE)"
    run(server, "CREATE TABLE items (id INT PRIMARY KEY)", "INSERT INTO items VALUES (1)", "CREATE STREAM copied")
    run(server, base.format("*"), "CREATE VIEW middle AS SELECT * FROM base")
    run(server, "CREATE VIEW above AS SELECT m.* FROM middle m JOIN base USING (id)")
    assert run(server, "ALTER TABLE public.items ADD COLUMN n INT DEFAULT 4 WITH (CASCADE = TRUE)") == ""
    expect(server, "SELECT * FROM above", [1, 4])
    run(server, "INSERT INTO copied SELECT n FROM above", base.format("id, n + 1 AS n"))
    poll("the new row", lambda: {"n": 5} in server.rows("copied") or None)
    assert STRICT in str(server.execute("SHOW CREATE VIEW middle"))
    refuse(server, base.format("id"), "nothing was changed, because query copied cannot take")
    refuse(server, base.format("id") + " WITH (ONLINE = FALSE)", "query copied and the readers after it keep")
    assert "is stopped" in run(server, "PAUSE QUERY copied", "REFRESH VIEW base WITH (CASCADE = TRUE, ONLINE = FALSE)")


CASES = [
    a_bad_record_fails_every_select_list,
    a_query_stops_until_its_errors_are_skipped_or_corrected,
    a_view_over_tables_recovers_with_its_row,
    released_spellings_keep_their_meaning,
    a_replacement_refuses_to_lose_state_or_rebuilds,
    one_statement_updates_all_readers,
]


def check() -> str | None:
    problems = []
    with started() as server:
        for case in CASES:
            try:
                case(server)
            except AssertionError as error:
                problems.append(f"{case.__name__}: {error}")
    return "\n    ".join(problems) or None
