"""A shell session that runs the commands of a page."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import time
from pathlib import Path

#: The server's log lines for readiness and for its port.
READY = "Cluster is ready!"
PORT = re.compile(r"Server is started on port (\d+)")


class Terminal:
    """Runs a script in a folder until it exits, or until a server that it started is ready."""

    def __init__(self, scratch: Path, folder: Path, environment: dict[str, str]) -> None:
        self.folder = folder
        self.port: int | None = None
        self._environment = environment
        self._left = scratch / "folder"
        self._log = scratch / "log"
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def output(self) -> str:
        return self._log.read_text(encoding="utf-8", errors="replace")

    def run(self, commands: list[str], *, within: float) -> str | None:
        """Runs commands in order and stops at the first failure. Returns the error, if any."""
        # `set -e` does not exit when `a` fails in `a && b`, so check the status explicitly.
        script = [f"trap 'pwd >{self._left}' DEBUG EXIT", "set -eo pipefail"]
        for command in commands:
            script += [command, "[ $? = 0 ] || exit"]
        with self._log.open("wb") as log:
            self._process = subprocess.Popen(
                ["bash", "--noprofile", "--norc", "-c", "\n".join(script)],
                cwd=self.folder,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )
        serves = "hstream-server" in commands[-1]
        ends = time.monotonic() + within
        while self._process.poll() is None:
            if serves and READY in self.output:
                self.port = int(PORT.findall(self.output)[0])
                break
            if "http.server" in commands[-1] and "Serving HTTP on" in self.output:
                break
            if time.monotonic() > ends:
                self.close()
                return f"still running after {within:.0f} s"
            time.sleep(0.05)
        self.folder = Path(self._left.read_text().strip())
        return f"exit code {self._process.returncode}" if self._process.returncode else None

    def close(self) -> None:
        """Stops all processes that this session started."""
        if self._process is None:
            return
        self._signal(signal.SIGTERM)
        ends = time.monotonic() + 10
        # The shell stays in its process group until it is reaped.
        while self._process.poll() is None or self._signal(0):
            if time.monotonic() > ends:
                self._signal(signal.SIGKILL)
                return
            time.sleep(0.05)

    def _signal(self, number: int) -> bool:
        """Signals all processes that this session started. Returns whether any are left."""
        assert self._process is not None
        try:
            os.killpg(self._process.pid, number)
        except ProcessLookupError:
            return False
        return True
