"""Copies whose rows have no record in their stream. The histories have neither empty tables nor late exports."""

from __future__ import annotations

from tempfile import TemporaryDirectory

import database
import server
from copies import options
from server import poll


def check() -> None:
    with TemporaryDirectory() as exports, database.started("fsync=off") as postgres:
        with server.started("--io-export-path", exports) as node:
            postgres.query("CREATE SCHEMA copy; CREATE TABLE jobs (id int PRIMARY KEY)")
            login = options(host="127.0.0.1", port=postgres.port, user="postgres", database="postgres")
            source = options(table_pattern="public.*", purpose="copy")
            sink = options(source="shop", schema="copy")
            node.execute(f"CREATE SOURCE CONNECTOR shop FROM postgresql WITH ({login}, {source})")
            node.execute(f"CREATE SINK CONNECTOR mirror TO postgresql WITH ({login}, {sink})")
            await_state(node, "mirror", "jobs", "in_sync")
            node.back_up()
            a_reset_empties_the_copy_of_a_table_that_never_had_a_row(postgres, node)
            a_restore_leaves_no_later_row_and_no_later_table(postgres, node)
            an_export_without_the_snapshot_is_stale_until_a_reset(postgres, node)


def await_state(node: server.Server, connector: str, table: str, state: str) -> None:
    def is_reported() -> bool | None:
        tables = node.request(f"/v1/connectors/{connector}")["tables"]
        return any(one["table"].endswith(table) and one["state"] == state for one in tables) or None

    poll(f"{connector} to report {table} as {state}", is_reported)


def await_rows(postgres: database.Database, select: str, rows: list[str]) -> None:
    poll(f"{rows} from {select}", lambda: postgres.query(select) == rows or None)


def a_reset_empties_the_copy_of_a_table_that_never_had_a_row(postgres: database.Database, node: server.Server) -> None:
    postgres.query("INSERT INTO copy.jobs VALUES (1)")
    node.request("/v1/connectors/shop/reset", {"stream": "jobs"})
    await_rows(postgres, "TABLE copy.jobs", [])


def a_restore_leaves_no_later_row_and_no_later_table(postgres: database.Database, node: server.Server) -> None:
    states = "SELECT state FROM copy._hstream_tables ORDER BY table_name"
    postgres.query("CREATE TABLE later (id int PRIMARY KEY); INSERT INTO jobs VALUES (2)")
    await_rows(postgres, "TABLE copy.jobs", ["2"])
    await_rows(postgres, states, ["in_sync", "in_sync"])
    node.kill()
    postgres.query("DELETE FROM jobs; DROP TABLE later")
    node.restore()
    await_rows(postgres, f"{states} OFFSET 1", ["catching_up"])
    node.execute("RESUME CONNECTOR shop")
    await_rows(postgres, states, ["in_sync", "dropped"])
    assert postgres.query("TABLE copy.jobs") == []


def an_export_without_the_snapshot_is_stale_until_a_reset(postgres: database.Database, node: server.Server) -> None:
    postgres.query("INSERT INTO jobs VALUES (3)")
    await_rows(postgres, "TABLE copy.jobs", ["3"])
    node.request("/v1/streams/shop_jobs/trim", {"before": "latest", "force": True})
    node.execute(f"CREATE SINK CONNECTOR lake TO files WITH ({options(stream='shop_jobs', file_age='200ms')})")
    await_state(node, "lake", "jobs", "stale")
    node.request("/v1/connectors/shop/reset", {"stream": "jobs"})
    await_state(node, "lake", "jobs", "in_sync")
