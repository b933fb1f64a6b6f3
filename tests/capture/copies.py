"""Creates the copies of the bank, and reads them as their users do."""

from __future__ import annotations

import http.client
import re
from dataclasses import dataclass, field
from typing import Any, Iterator

import psycopg
from bank import ACCOUNTS, SCHEMA, TOTAL, Bank, connect, run
from database import Database
from server import Refused, Row, Server

GAP = "lack the changes from there to their new snapshots"


@dataclass
class Reading:
    """The result of one read. It has no rows if the read has failed."""

    copy: str
    rows: dict[str, list[Row]] = field(default_factory=dict)
    #: The read's explanation for each table that may be wrong.
    warnings: dict[str, str] = field(default_factory=dict)


def options(**values: Any) -> str:
    return ", ".join(f"\"{name}\" = '{value}'" for name, value in values.items())


class Copies:
    """SQL tables, a view with its sink, and a mirror whose role must obey the foreign keys unless it is a superuser."""

    def __init__(self, bank: Bank, node: Server, destination: Database, source: Row, is_superuser: bool) -> None:
        self._bank, self._destination, self._source = bank, destination, source
        self._connection: Any = None
        #: Further SQL tables, with the tables that they copy.
        self.late_tables: dict[str, str] = {}
        #: The status of a MySQL source reports a gap for days after the repair.
        self.reports_gap = False
        role = f"CREATE USER mirror {'SUPERUSER' if is_superuser else ''} PASSWORD 'mirror'"
        destination.query(";".join([role, "GRANT ALL ON SCHEMA public TO mirror", "SET ROLE mirror", *SCHEMA]))
        for statement in self.statements():
            node.execute(statement)

    def statements(self) -> list[str]:
        kind, user, name = ("mysql", "root", "bank") if self._bank.is_mysql else ("postgresql", "postgres", "postgres")
        source = options(host="127.0.0.1", user=user, database=name, **self._source)
        tables = options(table_pattern="*", exclude_tables="*_draft")
        login = options(user="mirror", password="mirror", database="postgres")
        sink = f"{options(host='127.0.0.1', port=self._destination.port)}, {login}"
        return [
            f"CREATE SOURCE CONNECTOR bank FROM {kind} WITH ({source}, {tables})",
            "CREATE TABLES FROM CONNECTOR bank",
            f"CREATE SINK CONNECTOR mirror TO postgresql WITH ({sink}, {options(source='bank')})",
            f"CREATE VIEW total AS {TOTAL}",
            f"CREATE SINK CONNECTOR report TO postgresql WITH ({sink}, {options(view='total', keep_position='true')})",
        ]

    def read(self, node: Server) -> Iterator[Reading]:
        for name, table in {**{name: name for name in self._bank.tables}, **self.late_tables}.items():
            yield self._select(node, f"table {name}", table, f"SELECT * FROM {name}", [name, table])
            yield self._select(node, "view", "total", "SELECT * FROM total", list(ACCOUNTS))
        yield self._select(node, "join", "total", TOTAL, list(ACCOUNTS))
        for copy, read in [("mirror", self._mirror), ("report", self._report)]:
            try:
                self._connection = self._connection or connect(self._destination)
                yield read()
            except psycopg.Error as error:
                if self._connection is not None:
                    self._connection.close()
                self._connection = None
                yield Reading(copy, warnings={"": str(error)})

    @staticmethod
    def _select(node: Server, copy: str, table: str, select: str, names: list[str]) -> Reading:
        """A warning counts only if it has one of the names."""
        try:
            answer = node.read(select)
        except (Refused, RuntimeError, OSError, http.client.HTTPException) as error:
            return Reading(copy, warnings={"": str(error)})
        warnings = [text for text in answer.failures if re.search("|".join(names), text)]
        return Reading(copy, {table: answer.rows}, {table: "; ".join(warnings)} if warnings else {})

    def _mirror(self) -> Reading:
        tables = self._bank.tables
        # A table that ALTER TABLE has rewritten looks empty to an older snapshot, so the locks come first.
        run(self._connection, f"BEGIN ISOLATION LEVEL REPEATABLE READ; LOCK {', '.join(tables)} IN ACCESS SHARE MODE")
        rows = {name: run(self._connection, f"SELECT * FROM {name}") for name in tables}
        listed = run(self._connection, "SELECT * FROM _hstream_tables WHERE connector = 'mirror'")
        run(self._connection, "COMMIT")
        states = {row["table_name"].rpartition(".")[2]: row for row in listed}
        wrong = [name for name in tables if states.get(name, {}).get("state") != "in_sync" or states[name]["reason"]]
        return Reading("mirror", rows, {name: str(states.get(name, "not listed")) for name in wrong})

    def problems(self, node: Server) -> dict[str, str]:
        """What each status reports. The text is empty if it looks healthy."""
        listed = "SELECT table_name, reason FROM _hstream_tables WHERE state NOT IN ('in_sync', 'dropped')"
        with connect(self._destination) as connection:
            found: dict[str, list[Any]] = {"_hstream_tables": run(connection, listed)}
        for connector in ("bank", "mirror"):
            status = node.request(f"/v1/connectors/{connector}")
            warnings = [text for text in status["warnings"] if not (self.reports_gap and text.endswith(GAP))]
            found[connector] = warnings + [one for one in status["tables"] if one["state"] != "in_sync"]
        return {place: "; ".join(map(str, problems)) for place, problems in found.items()}

    def _report(self) -> Reading:
        return Reading("report", {"total": run(self._connection, "SELECT * FROM total")})
