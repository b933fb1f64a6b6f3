"""A minimal REST client for the benchmark's server."""

import json
import re
import shutil
from http.client import HTTPConnection, HTTPResponse
from typing import Any, Iterable, Iterator, Union

from servers import Server

LINES = "application/x-ndjson"
#: Timeout in seconds. Loading rows or running a statement can take minutes.
TIMEOUT = 900


class Rest:
    """One connection, for one call at a time."""

    def __init__(self, server: Server):
        found = re.search(r"REST calls are at http://([^/]+)/", server.text())
        assert found, server.text()
        self.address = found.group(1)
        self.connection = HTTPConnection(self.address, timeout=TIMEOUT)

    def call(self, method: str, path: str, body: Union[None, str, Iterable[bytes]] = None, kind: str = "") -> Any:
        return json.loads(answered(self.connection, method, path, body, kind).read())

    def sql(self, statement: str) -> Any:
        # The server closes idle connections, for example while another system is measured.
        self.connection.close()
        return self.call("POST", "/v1/sql", statement, "application/sql")

    def append(self, stream: str, row: Any) -> None:
        self.call("POST", "/v1/streams/%s/records" % stream, json.dumps({"data": row}), "application/json")

    def fill(self, stream: str, lines: Iterable[bytes]) -> None:
        self.call("POST", "/v1/streams/%s/records" % stream, lines, LINES)

    def fill_from(self, stream: str, path: str) -> None:
        with open(path, "rb") as file:
            self.fill(stream, iter(lambda: file.read(1 << 20), b""))

    def query(self, name: str) -> Any:
        return self.call("GET", "/v1/queries/" + name)

    def read(self, stream: str, parameters: str = "") -> Iterator[Any]:
        """Reads the rows of a stream over a separate connection, which is open when this returns."""
        return (json.loads(line)["data"] for line in self.lines(stream, parameters))

    def save(self, stream: str, parameters: str, path: str) -> None:
        """Writes the records of a stream to a file, as JSON lines."""
        with self.lines(stream, parameters) as lines, open(path, "wb") as file:
            shutil.copyfileobj(lines, file)
        # The server may have closed the idle connection meanwhile.
        self.connection.close()

    def lines(self, stream: str, parameters: str) -> HTTPResponse:
        connection = HTTPConnection(self.address, timeout=TIMEOUT)
        return answered(connection, "GET", "/v1/streams/%s/records?%s" % (stream, parameters), None, LINES)


def answered(
    connection: HTTPConnection, method: str, path: str, body: Union[None, str, Iterable[bytes]], kind: str
) -> HTTPResponse:
    headers = {"Content-Type": kind, "Accept": kind if body is None and kind else "application/json"}
    connection.request(method, path, body.encode() if isinstance(body, str) else body, headers)
    answer = connection.getresponse()
    if answer.status != 200:
        raise SystemExit("compare: %s %s: %d %s" % (method, path, answer.status, answer.read().decode()))
    return answer


def number(value: Any) -> float:
    """Decodes a number from a SQL result."""
    if isinstance(value, dict):
        (value,) = value.values()
    return float(value)
