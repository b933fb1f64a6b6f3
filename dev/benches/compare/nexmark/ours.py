"""Runs the queries on our server, and checks their results."""

import os
import time
from typing import Any, Optional

import servers
from rest import Rest

from nexmark import results
from nexmark.events import Events
from nexmark.statements import OUR_SIDE_TABLE, OUR_SPELLING, Query

POLL_SECONDS = 0.05
#: How long a query may make no progress before its result counts as final.
STALL_SECONDS = 15


class Failure(Exception):
    """The server refused a query, or its result is wrong."""


class Ours:
    """A server with a stream for each table."""

    def __init__(self, program: str, events: Events):
        self.events = events
        self.server = servers.hstream(program, events.folder, http_port="0")
        self.rest = Rest(self.server)

    def load(self) -> None:
        for table in self.events.tables:
            self.rest.sql("CREATE STREAM " + table)
            path = self.events.write(table, as_records=True)
            self.rest.fill_from(table, path)
            os.remove(path)
        if "side" in self.events.tables:
            self.rest.sql(OUR_SIDE_TABLE + " WITH (START = EARLIEST)")
            self.rest.sql("SELECT COUNT(*) FROM labels")

    def run(self, query: Query) -> float:
        """Returns the seconds of CPU from the creation of the query until its results are stored."""
        if results.compute_expected(self.events, query) == 0:
            raise Failure("the query has no results; use more events")
        options = "START = EARLIEST, GRACE = INTERVAL 4 SECOND" if needs_grace(query) else "START = EARLIEST"
        if query.withdraws:
            options += ", CHANGE_COLUMN = " + results.CHANGE_COLUMN
        select = query.sql.format(**OUR_SPELLING)
        before = self.server.cpu()
        try:
            self.rest.sql("CREATE STREAM %s AS %s %s WITH (%s)" % (query.name, select, query.emit, options))
        except SystemExit as refusal:
            raise Failure(str(refusal)) from None
        try:
            return self.cpu_at_end(query) - before
        finally:
            self.rest.sql("TERMINATE QUERY " + query.name)
            self.rest.sql("DROP STREAM " + query.name)

    def cpu_at_end(self, query: Query) -> float:
        """Waits until the result equals DuckDB's. Returns the server's CPU time from before the result was read."""
        previous, checked, problem = None, None, "the query has not read all records"
        deadline = time.monotonic() + STALL_SECONDS
        while time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)
            status = self.rest.query(query.name)
            if status["trouble"] or status["rows_dropped"]:
                raise Failure(str(status["trouble"] or status["rows_dropped"]))
            progress = (status["rows_read"], status["rows_written"])
            if progress != previous:
                previous, deadline = progress, time.monotonic() + STALL_SECONDS
            elif progress != checked and status["rows_read"] and not status["rows_behind"]:
                checked, cpu = progress, self.server.cpu()
                found = self.mismatch(query, status)
                if found is None:
                    return cpu
                problem, deadline = found, time.monotonic() + STALL_SECONDS
        raise Failure(problem)

    def mismatch(self, query: Query, status: Any) -> Optional[str]:
        if not status["rows_written"]:
            return "the query has written no results"
        path = os.path.join(self.events.folder, "results")
        # Results are stored shortly after they are counted.
        self.rest.save(query.name, "follow=true&limit=%d" % status["rows_written"], path)
        try:
            return results.mismatch(self.events, query, path)
        finally:
            os.remove(path)

    def stop(self) -> None:
        self.server.stop()


def needs_grace(query: Query) -> bool:
    """Whether the query has windows or a join over event time."""
    return any(part in query.sql for part in ("{tumbling", "{hopping", "{sessions", "BETWEEN a."))
