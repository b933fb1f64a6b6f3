"""An idle mirror advances `checked_at`, but not `last_commit`. The check waits for a minute."""

from __future__ import annotations

import time

import database
import server
from bank import connect, run
from copies import options

HANG_SECONDS = 180


def check() -> None:
    with database.started("fsync=off") as postgres, server.started() as node, connect(postgres) as connection:
        run(connection, "CREATE SCHEMA copy; CREATE TABLE items (id int PRIMARY KEY); INSERT INTO items VALUES (1)")
        login = options(host="127.0.0.1", port=postgres.port, user="postgres", database="postgres")
        node.execute(f"CREATE SOURCE CONNECTOR shop FROM postgresql WITH ({login}, {options(tables='items')})")
        node.execute(
            f"CREATE SINK CONNECTOR mirror TO postgresql WITH ({login}, {options(source='shop', schema='copy')})"
        )

        def times() -> server.Row | None:
            if not run(connection, "SELECT 1 AS found FROM pg_tables WHERE tablename = '_hstream_tables'"):
                return None
            select = "SELECT checked_at, last_commit FROM copy._hstream_tables WHERE state = 'in_sync'"
            return next(iter(run(connection, select)), None)

        first = server.poll("the snapshot", times)
        deadline = time.monotonic() + HANG_SECONDS
        latest = first
        while latest["checked_at"] == first["checked_at"]:
            assert time.monotonic() < deadline, f"the mirror has not written checked_at again: {first}"
            time.sleep(0.5)
            latest = server.poll("the table to be in sync", times)
        assert latest["checked_at"] > first["checked_at"] and latest["last_commit"] == first["last_commit"], latest
