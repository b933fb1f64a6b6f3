"""Runs an HStreamDB server for your tests.

>>> import hstreamdb.sync, hstreamdb.testing
>>> with hstreamdb.testing.Server() as server, hstreamdb.sync.connect(server.url) as client:
...     client.create_stream("orders").name
'orders'

Each server listens on a free port and keeps its data in a temporary folder. It exits with the process that started it,
even after a crash. With pytest, add ``pytest_plugins = ["hstreamdb.testing.fixtures"]`` to ``conftest.py`` to get the
session-scoped fixture ``hstreamdb_server``.
"""

import importlib
import os
import shutil
import subprocess
from types import TracebackType
from typing import IO, Any, Dict, Iterable, List, Optional, Type, Union

__all__ = ["Server", "ServerError"]

#: Longer than any of the server's own timeouts.
_ENDS_WITHIN_SECONDS = 10
_ADVICE = (
    "there is no hstream-server: install the package hstreamdb-server, which `make python` writes, name a program with "
    "HSTREAM_SERVER_BINARY, or put one on the PATH"
)

_Path = Union[str, "os.PathLike[str]"]


class ServerError(Exception):
    """The server failed to start or to execute a command. The message includes the end of its log."""


class Server:
    """A server process, ready for clients when the constructor returns.

    ``port`` defaults to a free port. ``data_dir`` is kept when the server stops; the default is a temporary folder,
    which is removed. ``args`` are additional flags for ``hstream-server``. ``binary`` is the executable. It defaults to
    ``HSTREAM_SERVER_BINARY``, then the package ``hstreamdb-server``, then ``hstream-server`` on the ``PATH``.

    Stored data survives :meth:`kill` but not a power loss, because the server does not sync to disk.
    """

    #: The URL for :func:`hstreamdb.connect`. It stays the same across restarts.
    url: str
    #: Port of ``url``.
    port: int
    #: The URL of the REST API, metrics and console; empty if ``args`` disable them.
    http_url: str
    #: The URL for PostgreSQL clients; empty unless ``args`` have ``--postgres-port``.
    postgres_url: str
    #: The server's process id.
    pid: int
    #: The server's data folder.
    data_dir: str

    def __init__(
        self, port: int = 0, data_dir: Optional[_Path] = None, args: Iterable[str] = (), binary: Optional[_Path] = None
    ) -> None:
        command = [os.fspath(binary) if binary is not None else _find_binary(), "--for-tests", "--port", str(port)]
        if data_dir is not None:
            command += ["--data-dir", os.fspath(data_dir)]
        try:
            # Errors on stderr, from the loader or about an unknown flag, become part of the exception.
            self._process = subprocess.Popen(
                command + list(args), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
            )
        except OSError as error:
            raise ServerError("cannot start %s: %s" % (command[0], error)) from error
        assert self._process.stdin is not None and self._process.stdout is not None
        self._input: IO[bytes] = self._process.stdin
        self._output: IO[bytes] = self._process.stdout
        self._log = ""
        try:
            self._store_info(self._answer())
        except BaseException:
            self._end()
            raise

    def kill(self) -> None:
        """Kills the server with SIGKILL to simulate a crash. Connections are refused until :meth:`restart`."""
        self._send_command("kill")

    def pause(self) -> None:
        """Freezes the server with SIGSTOP. Connections stay open, but it does not respond until :meth:`resume`."""
        self._send_command("pause")

    def resume(self) -> None:
        """Resumes a paused server."""
        self._send_command("resume")

    def restart(self) -> None:
        """Restarts the server with the same port and data. A running server is first stopped gracefully."""
        self._store_info(self._send_command("restart"))

    def stop(self) -> None:
        """Stops the server and removes its temporary folder. Idempotent."""
        if self._process.returncode is None:
            try:
                self._send_command("stop")
            finally:
                self._end()

    @property
    def log(self) -> str:
        """The server's log since its first start; empty after :meth:`stop`."""
        try:
            with open(self._log, encoding="utf-8", errors="replace") as log:
                return log.read()
        except OSError:
            return ""

    def __enter__(self) -> "Server":
        return self

    def __exit__(
        self, kind: Optional[Type[BaseException]], error: Optional[BaseException], trace: Optional[TracebackType]
    ) -> None:
        self.stop()

    def __repr__(self) -> str:
        return "<hstreamdb.testing.Server %s>" % self.url

    def _store_info(self, values: Dict[str, str]) -> None:
        self.url = values["url"]
        self.http_url = values.get("http", "")
        self.postgres_url = values.get("postgres", "")
        self.port = int(values["port"])
        self.pid = int(values["pid"])
        self.data_dir = values["data-dir"]
        self._log = values["log"]

    def _send_command(self, command: str) -> Dict[str, str]:
        if self._process.returncode is not None:
            raise ServerError("cannot %s the server: it was stopped" % command)
        try:
            self._input.write(command.encode() + b"\n")
            self._input.flush()
        except OSError as error:
            raise ServerError("cannot %s the server: the process that supervises it has ended" % command) from error
        return self._answer()

    def _answer(self) -> Dict[str, str]:
        """Reads `name value` lines up to the line `ok`. If the response ends otherwise, raises its text."""
        said: List[str] = []
        for line in self._output:
            text = line.decode("utf-8", "replace").rstrip("\n")
            if text == "ok":
                return {name: value for name, _, value in (line.partition(" ") for line in said)}
            if text == "failed":
                break
            said.append(text[len("error ") :] if text.startswith("error ") else text)
        raise ServerError("\n".join(said) or "the process that supervises the server has ended")

    def _end(self) -> None:
        for pipe in (self._input, self._output):
            try:
                pipe.close()
            except OSError:
                pass
        # The supervisor exits when its stdin is closed.
        try:
            self._process.wait(_ENDS_WITHIN_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()


def _find_binary() -> str:
    named = os.environ.get("HSTREAM_SERVER_BINARY")
    if named:
        return named
    try:
        package: Any = importlib.import_module("hstreamdb_server")
    except ImportError:
        found = shutil.which("hstream-server")
        if found is None:
            raise ServerError(_ADVICE) from None
        return found
    return str(package.binary())
