"""The Parquet export of one captured table, read with the query of the manual."""

from __future__ import annotations

from pathlib import Path

import duckdb
from bank import Bank
from copies import options
from oracle import digest
from server import Row, Server, poll

#: Transfers never change its rows, so no later record hides a missing value.
EXPORTED = "archive"


class Export:
    def __init__(self, bank: Bank, node: Server, folder: Path) -> None:
        self._bank, self._node, self._folder = bank, node, folder
        settings = options(stream=f"bank_{EXPORTED}", file_age="200ms", schema_folders="true")
        poll("the stream", lambda: f"bank_{EXPORTED}" in str(node.execute("SHOW STREAMS")) or None)
        node.execute(f"CREATE SINK CONNECTOR lake TO files WITH ({settings})")

    def await_rows(self, may_be_stale: bool) -> None:
        """Waits until the files have the source's rows and the status is healthy, or else until it says `stale`."""
        expected = self._bank.rows(EXPORTED)
        columns = list(expected[0])

        def is_done() -> bool | None:
            states = {table["state"] for table in self._node.request("/v1/connectors/lake")["tables"]}
            if "stale" in states:
                return may_be_stale or None
            return (states <= {"in_sync"} and digest(self._rows(columns), columns) == digest(expected, columns)) or None

        try:
            poll("the export", is_done)
        except TimeoutError as error:
            status = self._node.request("/v1/connectors/lake")
            raise AssertionError(f"the files have {self._rows(columns)}, and not {expected}: {status}") from error

    def _rows(self, columns: list[str]) -> list[Row]:
        newest = ", ".join(f"arg_max_null({name}, _hstream_order)" for name in columns)
        files = f"{self._folder}/bank_{EXPORTED}/**/*.parquet"
        truncation = "SELECT coalesce(max(_hstream_order), '') FROM log WHERE _hstream_change = 'truncate'"
        select = f"""WITH log AS (FROM read_parquet('{files}', union_by_name = true))
            SELECT {newest} FROM log
            WHERE _hstream_order > ({truncation})
            GROUP BY id HAVING arg_max(_hstream_change, _hstream_order) <> 'delete'"""
        try:
            return [dict(zip(columns, row)) for row in duckdb.execute(select).fetchall()]
        except (duckdb.IOException, duckdb.BinderException):
            return []  # No file has these columns yet.
