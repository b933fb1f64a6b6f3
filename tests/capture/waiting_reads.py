"""Reads one table without a pause, so that a read waits for each migration. The histories rarely hit that moment."""

from __future__ import annotations

import time

import database
import server
from bank import connect, run
from copies import options

MIGRATIONS = [
    "ADD first int DEFAULT 2",
    "RENAME first TO second",
    "DROP second",
    "ADD third int GENERATED ALWAYS AS (id * 2) STORED",
    "ALTER third DROP EXPRESSION",
    "DROP third",
]
SELECT = "SELECT * FROM items"


def check(rounds: int = 2) -> None:
    """No read may fail, and each returns a state of the source or warns."""
    with database.started("fsync=off") as source, server.started() as node, connect(source) as connection:
        run(connection, "CREATE TABLE items (id int PRIMARY KEY, turn int); INSERT INTO items VALUES (1, 0)")
        login = options(host="127.0.0.1", port=source.port, user="postgres", database="postgres")
        selection = options(table_pattern="*", purpose="copy")
        node.execute(f"CREATE SOURCE CONNECTOR shop FROM postgresql WITH ({login}, {selection})")
        node.execute("CREATE TABLES FROM CONNECTOR shop")
        states = [run(connection, SELECT)]
        server.poll("the snapshot", lambda: node.read(SELECT) == server.Answer(states[0], []) or None)
        for turn, migration in enumerate(MIGRATIONS * rounds, 1):
            for statement in (f"ALTER TABLE items {migration}", f"UPDATE items SET turn = {turn}"):
                run(connection, statement)
                states.append(run(connection, SELECT))
            deadline = time.monotonic() + server.TIMEOUT_SECONDS
            while True:
                answer = node.read(SELECT)
                assert answer.failures or answer.rows in states, f"after {migration}, a read returns {answer.rows}"
                if [row["turn"] for row in answer.rows] == [turn] and ("GENERATED" in migration or not answer.failures):
                    break
                assert time.monotonic() < deadline, f"after {migration}, the table stays at {answer}"
