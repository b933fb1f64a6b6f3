"""Measures what migrations of a captured table cost the application and the readers of its SQL copy."""

import http.client
import json
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from typing import Callable, Dict, Iterator, List, Tuple

from database import Database
from rest import Rest

#: A copy follows these in place.
CHEAP = ["ADD flag boolean NOT NULL DEFAULT false", "RENAME note TO remark", "DROP customer"]
#: None of these rewrites the table, which would block its readers without capture too.
DEPLOY = [
    "ALTER remark TYPE varchar",
    "ADD a text",
    "ADD b integer DEFAULT 7",
    "RENAME a TO c",
    "DROP flag",
    "ALTER remark TYPE text",
    "ADD d text DEFAULT 'EUR'",
    "DROP c",
    "RENAME b TO e",
    "ADD f date",
]
PAUSE_SECONDS = 2
TIMEOUT_SECONDS = 900
SNAPSHOTS = "SELECT pid FROM pg_stat_activity WHERE query LIKE 'COPY (%'"


@contextmanager
def repeated(read: Callable[[], bool]) -> Iterator[List[Tuple[float, bool]]]:
    """Repeats a read during the block. The list gets the seconds of each, and whether it has succeeded."""
    ended = threading.Event()
    reads: List[Tuple[float, bool]] = []

    def repeat() -> None:
        while not ended.wait(0.05):
            started = time.perf_counter()
            has_succeeded = read()
            reads.append((time.perf_counter() - started, has_succeeded))

    with ThreadPoolExecutor(1) as pool:
        reader = pool.submit(repeat)
        try:
            yield reads
        finally:
            ended.set()
        reader.result()


def wait_until(what: str, is_reached: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not is_reached():
        if time.monotonic() > deadline:
            raise SystemExit("compare: timed out waiting for " + what)
        time.sleep(0.1)


class Migrations:
    """The SQL table of the source `bench`, and a view that uses none of the migrated columns."""

    def __init__(self, rest: Rest, postgres: Database, rows: int):
        self.rest, self.postgres, self.rows = rest, postgres, rows
        rest.sql("CREATE TABLES FROM CONNECTOR bench")
        rest.sql("CREATE VIEW totals AS SELECT status, COUNT(*) AS n FROM events GROUP BY status")
        self.await_copy()

    def counted(self) -> int:
        """The rows that the view counts. It is 0 after an error or a warning, at which the PostgreSQL port fails."""
        with closing(http.client.HTTPConnection(self.rest.address, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request("POST", "/v1/sql", "SELECT n FROM totals", {"Content-Type": "application/sql"})
            answer = connection.getresponse()
            if answer.status != 200 or answer.getheader("hstream-warnings"):
                return 0
            return sum(row["n"] for row in json.load(answer))

    def insert(self) -> None:
        self.rows += 1
        self.postgres.query("INSERT INTO events (id, status) VALUES (%d, 'new')" % self.rows)

    def await_copy(self) -> None:
        def is_current() -> bool:
            self.rest.connection.close()
            tables = self.rest.call("GET", "/v1/connectors/bench")["tables"]
            return self.counted() == self.rows and all(table["state"] == "in_sync" for table in tables)

        wait_until("the copy", is_current)

    def migrate(self, changes: List[str]) -> None:
        for change in changes:
            self.postgres.query("ALTER TABLE events " + change)
            self.insert()
            time.sleep(PAUSE_SECONDS)
        self.await_copy()

    def verify(self, condition: str) -> None:
        (row,) = self.rest.sql("SELECT COUNT(*) AS n FROM events WHERE " + condition)
        (expected,) = self.postgres.query("SELECT COUNT(*) FROM events WHERE " + condition)
        if row["n"] != int(expected):
            raise SystemExit("compare: %d rows instead of %s have %s" % (row["n"], expected, condition))

    def cheap(self, stored: Callable[[], int]) -> Dict[str, float]:
        """`stored` counts the records that the source has sent."""
        before = stored()
        with repeated(lambda: self.counted() > 0) as reads:
            self.migrate(CHEAP)
        self.verify("NOT flag AND remark < '8'")
        return {
            "Three cheap migrations: rows sent again (target 0)": stored() - before - len(CHEAP),
            "Reads of an unaffected view": len(reads),
            "Failed reads of it (target 0)": sum(not has_succeeded for _, has_succeeded in reads),
            "Longest read of it, seconds": max(reads)[0],
        }

    def deploy(self) -> Dict[str, float]:
        """The migrations begin during a snapshot."""
        psql = self.postgres.client("psql", "-XqAt", "-v", "ON_ERROR_STOP=1")
        with subprocess.Popen(psql, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as session:

            def read() -> bool:
                assert session.stdin and session.stdout
                print("SELECT id FROM events WHERE id = 1;", file=session.stdin, flush=True)
                return session.stdout.readline() == "1\n"

            self.rest.call("POST", "/v1/connectors/bench/reset", '{"stream": "events"}', "application/json")
            wait_until("a snapshot", lambda: self.postgres.query(SNAPSHOTS))
            with repeated(read) as reads:
                self.migrate(DEPLOY)
        self.verify("e = 7 AND d = 'EUR' AND f IS NULL")
        return {"Ten migrations: longest read of the source, seconds (target 2)": max(reads)[0]}
