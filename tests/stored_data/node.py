"""The processes that serve a fixture: a server of any release, and NATS."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path
from typing import Iterator

from server import ROOT, TIMEOUT_SECONDS, poll

#: Oldest first. Each is a folder in fixtures/.
RELEASES = ["0.1", "0.6-connectors", "0.6-views", "0.6-joins", "0.7", "0.8", "0.9", "1.0"]
ADMIN_TOKEN = "admin-token"
READER_TOKEN = "board-token"

_NATS = os.environ.get("HSTREAM_NATS_SERVER", ROOT / ".setup/py/bin/nats-server")
_CONNECTORS = ROOT / "server-sim/tests/connectors/fixtures"
_MANIFEST = "spec:\n  connection_specification:\n    properties: {site: {}, pin: {airbyte_secret: true}}\n"


def is_at_least(release: str, first: str) -> bool:
    return RELEASES.index(release) >= RELEASES.index(first)


class Process:
    """Runs in a folder, so that its arguments and the data that it stores need no absolute paths."""

    def __init__(self, command: list[str | Path], folder: Path, ready: str) -> None:
        self._log = folder / f"{Path(command[0]).name}.log"
        environment = {name: value for name, value in os.environ.items() if not name.startswith("HSTREAM_")}
        environment["HSTREAM_NO_SYNC"] = "true"
        with self._log.open("w") as log:
            self._process = subprocess.Popen(command, cwd=folder, env=environment, stderr=log)

        def is_ready() -> bool | None:
            if self._process.poll() is not None:
                raise RuntimeError(f"{command[0]} exited with status {self._process.returncode}:\n{self.log}")
            return ready in self.log or None

        try:
            poll(f"{command[0]} to start", is_ready)
            self._first_lines = self.log
        except BaseException:
            self.kill()
            raise

    @property
    def log(self) -> str:
        return self._log.read_text(errors="replace")

    def port(self, after: str) -> int:
        """Returns the port that follows a text in the log of the start."""
        return int(re.findall(re.escape(after) + r"(\d+)", self._first_lines)[0])

    def stop(self) -> None:
        self._process.terminate()
        self._process.wait(TIMEOUT_SECONDS)

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()


@contextmanager
def nats(folder: Path, files: str) -> Iterator[list[str]]:
    """Starts NATS with its files in this subfolder, and yields the flags that select a store on it."""
    (folder / "nats.yaml").write_text("max_payload: 2MB\n")
    flags = ["-c", "nats.yaml", "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", files]
    process = Process([_NATS, *flags], folder, "Server is ready")
    try:
        yield ["--store", f"nats://127.0.0.1:{process.port('client connections on 127.0.0.1:')}/fixture"]
    finally:
        process.stop()


def transfer(binary: Path, folder: Path, command: str, backup: str, store: list[str]) -> None:
    """Runs `backup` or `restore`."""
    done = subprocess.run([binary, command, backup, *store], cwd=folder, capture_output=True, text=True)
    if done.returncode != 0:
        raise RuntimeError(f"{command} {backup}: {done.stderr}")


@contextmanager
def node(binary: Path, release: str, folder: Path, store: list[str], exports: str) -> Iterator[Process]:
    """Starts a server with the flags that the data of `release` needs."""
    flags = ["--bind-address", "127.0.0.1", "--port", "0", "--internal-port", "0", "--token", ADMIN_TOKEN, *store]
    if is_at_least(release, "0.6-connectors"):
        (folder / "manifest.yaml").write_text(_MANIFEST)
        flags += ["--http-port", "0", "--io-tasks-path", str(folder / "tasks")]
        for kind, name, program, arguments in [
            ("source", "counter", "source.py", ""),
            ("source", "api", "source.py", f" --runner yes --manifest-path {folder / 'manifest.yaml'}"),
            ("sink", "lines", "destination.py", ""),
        ]:
            command = f"{sys.executable} -S -E -B {_CONNECTORS / program} {{}}{arguments}"
            flags += ["--io-connector", f"{kind} {name} {command}"]
    if is_at_least(release, "0.6-views"):
        flags += ["--token", f"{READER_TOKEN} name=board read:rides"]
    if is_at_least(release, "0.7"):
        flags += ["--io-export-path", str(folder / exports)]
    process = Process([binary, *flags], folder, "Cluster is ready!")
    try:
        yield process
    finally:
        process.kill()
