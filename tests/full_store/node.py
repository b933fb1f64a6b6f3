"""A server on a small file system, or in a small NATS account."""

from __future__ import annotations

import http.client
import json
import re
import shlex
import subprocess
import time
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Callable, Iterator

from cluster import started_nats
from server import BINARY, Row, Server

STORES = ("embedded", "nats")
HANG_TIMEOUT_SECONDS = 120
#: Both leave about 40 MiB beside the reserve.
DISK, ACCOUNT = "106m", "48MB"


class Failed(Exception):
    """An error response."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(f"status {status}: {text}")
        self.status, self.text = status, text


def eventually(what: str, is_true: Callable[[], object]) -> None:
    deadline = time.monotonic() + HANG_TIMEOUT_SECONDS
    while not is_true():
        assert time.monotonic() < deadline, f"waited {HANG_TIMEOUT_SECONDS} s until {what}"
        time.sleep(0.2)


class Node(Server):
    def __init__(self, folder: Path, flags: list[str]) -> None:
        self.exports = folder / "exports"
        #: The steps so far, for the report.
        self.events: list[str] = []
        super().__init__(folder, [*flags, "--io-tasks-path", str(folder / "io"), "--io-export-path", str(self.exports)])

    def note(self, event: str) -> None:
        if not (self.events and self.events[-1].endswith(event)):
            self.events.append(f"{time.strftime('%T')} {self.free_bytes():>10,} free: {event}")

    def _text(self, path: str, body: Any = None, accept: str = "*/*") -> str:
        with closing(http.client.HTTPConnection("127.0.0.1", self._port, timeout=HANG_TIMEOUT_SECONDS)) as connection:
            method, content = ("GET", None) if body is None else ("POST", json.dumps(body))
            connection.request(method, path, content, {"Accept": accept})
            response = connection.getresponse()
            text = response.read().decode()
        if response.status >= 300:
            raise Failed(response.status, text)
        return text

    def request(self, path: str, body: Any = None) -> Any:
        return json.loads(self._text(path, body) or "null")

    def free_bytes(self) -> int:
        return int(float(re.findall(r"^hstream_log_free_bytes\S* (\S+)", self._text("/metrics"), re.MULTILINE)[0]))

    def append(self, stream: str, rows: list[Row]) -> list[Row]:
        """Returns the rows that were stored. A full store refuses the others."""
        try:
            self.request(f"/v1/streams/{stream}/records", [{"data": row} for row in rows])
        except Failed as error:
            if error.status != 429:
                raise
            return rows[: json.loads(error.text).get("stored", 0)]
        return rows

    def ids(self, stream: str) -> list[int]:
        lines = self._text(f"/v1/streams/{stream}/records", accept="application/x-ndjson").splitlines()
        return [record["data"]["id"] for record in map(json.loads, lines) if "gap" not in record]

    def run(self, command: str) -> bool:
        """Runs an `hstream` command line, and returns whether it succeeded."""
        program, *arguments = shlex.split(command)
        assert program == "hstream", command
        port = re.findall(r"started on port (\d+)", self.log)[0]
        line = [BINARY.with_name(program), "--host", "127.0.0.1", "--port", port, *arguments]
        done = subprocess.run(line, capture_output=True, text=True, timeout=HANG_TIMEOUT_SECONDS)
        self.note(f"{command} {done.stderr.strip()}")
        return done.returncode == 0


@contextmanager
def started(store: str) -> Iterator[Node]:
    with ExitStack() as stack:
        folder, flags = Path(stack.enter_context(TemporaryDirectory(prefix="hstream-full-"))), []
        if store == "nats":
            account = f"jetstream: {{ max_file: {ACCOUNT} }}, users: [{{ user: a, password: b }}]"
            address = stack.enter_context(started_nats(folder, f"accounts {{ A {{ {account} }} }}"))
            flags = ["--store", f"nats://a:b@{address}", "--internal-port", "0"]
        else:
            (folder / "data").mkdir()
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK}", "tmpfs", folder / "data"], check=True)
            stack.callback(subprocess.run, ["umount", "--lazy", folder / "data"], check=True)
        node = Node(folder, flags)
        stack.callback(node.kill)
        node.start()
        yield node
