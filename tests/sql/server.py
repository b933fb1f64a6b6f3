"""Starts a server and runs statements on it over REST."""

from __future__ import annotations

import http.client
import itertools
import json
import os
import re
import shutil
import socket
import subprocess
import time
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Callable, Iterator, Sequence, TypeVar

Row = dict[str, Any]
T = TypeVar("T")

ROOT = Path(__file__).parents[2]
BINARY = Path(os.environ.get("HSTREAM_SERVER_BINARY", ROOT / "target/debug/hstream-server"))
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


_reservations: list[socket.socket] = []


def free_port() -> int:
    """Reserves a port until this process exits. A server that allows address reuse can listen on it repeatedly."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    _reservations.append(reservation)
    return int(reservation.getsockname()[1])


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
    """A server process with its log in a folder. Its data is there too, unless the flags name a store."""

    def __init__(self, folder: Path, flags: Sequence[str] = ()) -> None:
        self._folder = folder
        embedded = ["--internal-port", "0", "--no-sync", "--data-dir", str(folder / "data")]
        self._flags = flags if "--store" in flags else [*embedded, *flags]
        self._names = (f"result_{number}" for number in itertools.count())
        self._process: subprocess.Popen[bytes] | None = None

    def start(self, *more_flags: str) -> None:
        log = self._folder / "log"
        ports = ["--bind-address", "127.0.0.1", "--port", "0", "--http-port", "0"]
        with log.open("w") as output:
            command = [BINARY, *ports, *self._flags, *more_flags]
            process = self._process = subprocess.Popen(command, stderr=output)

        def http_port() -> int | None:
            text = log.read_text(errors="replace")
            if process.poll() is not None:
                raise RuntimeError(f"the server exited with status {process.returncode}:\n{text}")
            address = re.search(r"https?://127\.0\.0\.1:(\d+)/", text)
            return int(address[1]) if address and "Cluster is ready!" in text else None

        self._port = poll("the server to start", http_port)

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid

    @property
    def log(self) -> str:
        return (self._folder / "log").read_text(errors="replace")

    def stop(self) -> None:
        if self._process is not None:
            self._process.terminate()
            self._process.wait(TIMEOUT_SECONDS)

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def back_up(self) -> None:
        """Replaces the backup of the embedded store."""
        shutil.rmtree(self._folder / "backup", ignore_errors=True)
        self._transfer("backup")

    def restore(self, *flags: str) -> None:
        """Loses the data directory, and starts from the backup."""
        self.kill()
        shutil.rmtree(self._folder / "data")
        self._transfer("restore")
        self.start(*flags)

    def _transfer(self, command: str) -> None:
        arguments = [BINARY, command, self._folder / "backup", "--data-dir", self._folder / "data"]
        subprocess.run(arguments, check=True, stdout=subprocess.DEVNULL)

    @contextmanager
    def exchange(self, method: str, path: str, body: Any = None) -> Iterator[http.client.HTTPResponse]:
        """Sends a request, and yields its response whatever the status is."""
        with closing(http.client.HTTPConnection("127.0.0.1", self._port, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request(method, path, None if body is None else json.dumps(body))
            yield connection.getresponse()

    @contextmanager
    def _response(self, path: str, body: Any, method: str | None = None) -> Iterator[http.client.HTTPResponse]:
        with self.exchange(method or ("GET" if body is None else "POST"), path, body) as response:
            if response.status in (400, 404, 501):
                raise Refused(json.load(response)["message"])
            if response.status >= 300:
                raise RuntimeError(f"{path} {body}: status {response.status}: {response.read().decode()}")
            yield response

    def request(self, path: str, body: Any = None) -> Any:
        with self._response(path, body) as response:
            return json.load(response)

    def execute(self, sql: str) -> list[Row]:
        return self.request("/v1/sql", {"sql": sql})

    @contextmanager
    def push(self, select: str) -> Iterator[Iterator[Row]]:
        """Runs a push query. It sees every record that is appended inside the block."""
        with self._response("/v1/sql", {"sql": select}) as response:
            yield (json.loads(line) for line in response if line.strip())

    def load(self, stream: str, rows: list[Row]) -> None:
        self.execute(f"CREATE STREAM {stream}")
        self.request(f"/v1/streams/{stream}/records", [{"data": row} for row in rows])

    def delete_stream(self, stream: str) -> None:
        """Deletes a stream although queries read it."""
        with self._response(f"/v1/streams/{stream}?force=true", None, "DELETE"):
            pass

    def records(self, stream: str) -> list[Row]:
        return self.request(f"/v1/streams/{stream}/records?limit={MAX_RECORDS}")["records"]

    def rows(self, stream: str) -> list[Row]:
        return [without_labels(record["data"]) for record in self.records(stream)]

    def describe_query(self, name: str) -> Row:
        return self.execute(f"DESCRIBE QUERY {name}")[0]["description"]

    def await_query(self, name: str, status: str | None = None) -> None:
        """Waits until a query has a status, or else has read its sources."""

        def is_ready() -> bool | None:
            query = self.describe_query(name)["settings"]
            return (query["status"] == status if status else query["rowsBehind"] == 0) or None

        poll(f"the query {name}", is_ready)

    def read(self, select: str) -> Answer:
        """Runs a SELECT that ends by itself: over stored records or views, or without FROM."""
        with self._response("/v1/sql", {"sql": select}) as response:
            warnings = json.loads(response.getheader("hstream-warnings", "[]"))
            return Answer(json.load(response), [warning["message"] for warning in warnings])

    def through_view(self, select: str) -> Answer:
        """Creates a view from a SELECT over loaded streams, and reads it."""
        name = next(self._names)
        self.execute(f"CREATE VIEW {name} AS {select}")
        rows = self.execute(f"SELECT * FROM {name}")
        _, failures = self._await_result(name)
        self.execute(f"DROP VIEW {name}")
        return Answer(rows, failures)

    def through_stream(self, select: str) -> Answer:
        """Creates a result stream from a SELECT over loaded streams, and reads it."""
        name = next(self._names)
        self.execute(f"CREATE STREAM {name} AS {select}")
        columns, failures = self._await_result(name)
        self.execute(f"TERMINATE QUERY {name}")
        rows = self.rows(name)
        # The fields of a record have no order.
        return Answer(
            [{**{column: row[column] for column in columns if column in row}, **row} for row in rows], failures
        )

    def _await_result(self, name: str) -> tuple[list[str], list[str]]:
        """Waits until a query has read its sources. Returns its column names and its errors."""

        def finished() -> Row | None:
            description = self.describe_query(name)
            query = description["settings"]
            if query["status"] == "TASK_ABORTED":
                raise RuntimeError(f"the query {name} was aborted: {query['trouble']}")
            has_started = query["rowsRead"] > 0 or query["type"] == "CreateViewAs"
            return description if has_started and query["rowsBehind"] == 0 else None

        description = poll(f"the query {name}", finished)
        columns = [column["name"] for column in description["columns"]]
        return columns, [dropped["why"] for dropped in description["settings"]["rowsDropped"]]


@contextmanager
def started(*flags: str) -> Iterator[Server]:
    with TemporaryDirectory(prefix="hstream-sql-") as folder:
        server = Server(Path(folder), flags)
        try:
            server.start()
            yield server
        finally:
            server.kill()
