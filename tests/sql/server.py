"""Starts a server and runs statements on it over REST."""

from __future__ import annotations

import http.client
import itertools
import json
import re
import subprocess
import time
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Callable, Iterator, TypeVar

Row = dict[str, Any]
T = TypeVar("T")

TIMEOUT_SECONDS = 60
MAX_RECORDS = 10_000


class Refused(Exception):
    """The server rejected a statement."""


@dataclass
class Answer:
    #: The fields of each row are in the order of the select list.
    rows: list[Row]
    #: The errors of the rows that the query could not process.
    failures: list[str]


def poll(what: str, attempt: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        time.sleep(0.01)
        result = attempt()
        if result is not None:
            return result
    raise TimeoutError(f"waited {TIMEOUT_SECONDS} s for {what}")


def without_labels(value: Any) -> Any:
    """Converts a value of a result record to the plain JSON that `/v1/sql` returns."""
    if isinstance(value, list):
        return [without_labels(element) for element in value]
    if not isinstance(value, dict):
        return value
    if len(value) == 1:
        ((label, text),) = value.items()
        if label == "$numberLong":
            return int(text)
        if label in ("$numberDouble", "$numberDecimal"):
            return float(text)
        if label in ("$date", "$time", "$timestamp", "$interval"):
            return text
        if label == "$binary":
            return text["base64"]
    return {name: without_labels(field) for name, field in value.items()}


class Server:
    def __init__(self, port: int) -> None:
        self._connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)
        self._row_counts: dict[str, int] = {}
        self._names = (f"result_{number}" for number in itertools.count())

    def request(self, path: str, body: Any = None) -> Any:
        self._connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body))
        response = self._connection.getresponse()
        content = json.load(response)
        if response.status in (400, 404, 501):
            raise Refused(content["message"])
        if response.status >= 300:
            raise RuntimeError(f"{path} {body}: status {response.status}: {content}")
        return content

    def execute(self, sql: str) -> list[Row]:
        return self.request("/v1/sql", {"sql": sql})

    def load(self, stream: str, rows: list[Row]) -> None:
        self.execute(f"CREATE STREAM {stream}")
        self.request(f"/v1/streams/{stream}/records", [{"data": row} for row in rows])
        self._row_counts[stream] = len(rows)

    def read(self, select: str) -> Answer:
        """Runs a SELECT that needs no query: over a view, or without FROM."""
        return Answer(self.execute(select), [])

    def through_view(self, select: str) -> Answer:
        """Creates a view from a SELECT over a loaded stream, and reads it."""
        name = next(self._names)
        self.execute(f"CREATE VIEW {name} AS {select} WITH (START = EARLIEST)")
        rows = self.execute(f"SELECT * FROM {name}")
        _, failures = self._await_query(name)
        self.execute(f"DROP VIEW {name}")
        return Answer(rows, failures)

    def through_stream(self, select: str) -> Answer:
        """Creates a result stream from a SELECT over a loaded stream, and reads it."""
        name = next(self._names)
        self.execute(f"CREATE STREAM {name} AS {select} WITH (START = EARLIEST)")
        columns, failures = self._await_query(name)
        self.execute(f"TERMINATE QUERY {name}")
        records = self.request(f"/v1/streams/{name}/records?limit={MAX_RECORDS}")["records"]
        rows = [without_labels(record["data"]) for record in records]
        # The fields of a record have no order.
        return Answer(
            [{**{column: row[column] for column in columns if column in row}, **row} for row in rows], failures
        )

    def _await_query(self, name: str) -> tuple[list[str], list[str]]:
        """Waits until a query has read its source. Returns its column names and its errors."""

        def finished() -> Row | None:
            description = self.execute(f"DESCRIBE QUERY {name}")[0]["description"]
            query = description["settings"]
            return description if query["rowsRead"] == self._row_counts[query["sources"][0]] else None

        description = poll(f"the query {name}", finished)
        columns = [column["name"] for column in description["columns"]]
        return columns, [dropped["why"] for dropped in description["settings"]["rowsDropped"]]


@contextmanager
def started(binary: Path) -> Iterator[Server]:
    with TemporaryDirectory(prefix="hstream-sql-") as folder:
        log = Path(folder, "log")
        ports = ["--bind-address", "127.0.0.1", "--port", "0", "--internal-port", "0", "--http-port", "0"]
        with log.open("w") as output:
            process = subprocess.Popen([binary, *ports, "--no-sync", "--data-dir", f"{folder}/data"], stderr=output)

        def http_port() -> int | None:
            text = log.read_text(errors="replace")
            if process.poll() is not None:
                raise RuntimeError(f"the server exited with status {process.returncode}:\n{text}")
            address = re.search(r"http://127\.0\.0\.1:(\d+)/", text)
            return int(address[1]) if address and "Cluster is ready!" in text else None

        try:
            yield Server(poll("the server to start", http_port))
        finally:
            process.kill()
            process.wait()
