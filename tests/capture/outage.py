"""Reads a captured table through the PostgreSQL port while its database is down, and after it has lost a column."""

from __future__ import annotations

from typing import Any

import database
import psycopg
import server
from copies import options

SELECT = "SELECT total FROM stock"
COUNT = "SELECT n FROM counted"


def rows_or_refusal(session: psycopg.Connection[Any], sql: str = SELECT) -> Any:
    try:
        return session.execute(sql).fetchall()
    except psycopg.errors.ObjectNotInPrerequisiteState:
        return "refused"


def check() -> None:
    """A read continues only for a source that retries within the bound."""
    port = server.free_port()
    url = f"postgresql://tester@127.0.0.1:{port}/postgres"
    with database.started("fsync=off") as source, server.started("--postgres-port", str(port)) as node:
        source.query("CREATE TABLE items (id int PRIMARY KEY, units int); INSERT INTO items VALUES (1, 5)")
        login = options(host="127.0.0.1", port=source.port, user="postgres", database="postgres")
        selection = options(table_pattern="*", purpose="copy")
        node.execute(f"CREATE SOURCE CONNECTOR shop FROM postgresql WITH ({login}, {selection})")
        node.execute("CREATE TABLES FROM CONNECTOR shop")
        exact = psycopg.connect(url, autocommit=True, options="-c hstream.max_source_outage=0")
        lenient = psycopg.connect(url, autocommit=True)
        exact.execute("CREATE VIEW stock AS SELECT sum(units) AS total FROM items")
        exact.execute("CREATE TABLE totals (total int PRIMARY KEY)")
        server.poll("the snapshot", lambda: rows_or_refusal(exact) == [(5,)] or None)

        def has_result(expected: Any) -> bool | None:
            assert rows_or_refusal(lenient) in ([(5,)], [(6,)])
            return rows_or_refusal(exact) == expected or None

        source.crash()
        server.poll("the outage", lambda: has_result("refused"))
        assert rows_or_refusal(lenient, f"INSERT INTO totals {SELECT}") == "refused"
        lenient.execute("SET hstream.max_source_outage = 1")
        server.poll("the end of the bound", lambda: rows_or_refusal(lenient) == "refused" or None)
        lenient.execute("RESET hstream.max_source_outage")

        source.start()
        source.query("UPDATE items SET units = 6")
        server.poll("the recovery", lambda: has_result([(6,)]))

        lenient.execute("CREATE VIEW counted AS SELECT count(*) AS n FROM items")
        source.query("ALTER TABLE items DROP units; INSERT INTO items VALUES (2)")
        server.poll("the migration", lambda: rows_or_refusal(lenient, COUNT) == [(2,)] or None)
        server.poll("the refusal of a sum that lacks its column", lambda: rows_or_refusal(lenient) == "refused" or None)

        node.execute("PAUSE CONNECTOR shop")
        server.poll("the pause", lambda: rows_or_refusal(lenient, COUNT) == "refused" or None)
