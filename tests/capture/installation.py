"""The server's wheel in a new virtual environment, and a terminal in its folder."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from postgres import program
from server import BINARY, ROOT, free_port, poll

PROGRAMS = ("hstream-server", "hstream", "hstream-source", "hstream-destination")


def pack_wheel(folder: Path) -> None:
    """Packs the built programs without their symbols, as a release does. That also halves the time."""
    with TemporaryDirectory() as stripped:
        for name in PROGRAMS:
            subprocess.run(["strip", "-o", Path(stripped, name), BINARY.with_name(name)], check=True)
        script, tag = ROOT / "server-sim/packages/python/pack.sh", f"linux_{os.uname().machine}"
        subprocess.run([script, Path(stripped, PROGRAMS[0]), tag, folder], check=True)


class Installation:
    """Commands run in `folder` with a plain `PATH`, so the server can find only the connectors of its wheel."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._environment = {"PATH": f"{program('psql').parent}:/usr/bin:/bin", "HOME": str(folder)}
        self._server: subprocess.Popen[bytes] | None = None
        pack_wheel(folder / "dist")
        subprocess.run([sys.executable, "-m", "venv", folder / "env"], check=True)
        self.run("env/bin/pip install -q --disable-pip-version-check --no-index --find-links dist hstreamdb-server")
        self._port = free_port()
        self.run(f"env/bin/hstream context add test --port {self._port}")

    def run(self, script: str) -> str:
        done = subprocess.run(
            ["bash", "-ec", script], cwd=self.folder, env=self._environment, capture_output=True, text=True, timeout=180
        )
        if done.returncode:
            raise RuntimeError(f"{script}: exit code {done.returncode}\n{done.stdout}{done.stderr}")
        return done.stdout

    def start_server(self) -> None:
        log = self.folder / "server.log"
        command = ["env/bin/hstream-server", "--port", str(self._port), "--internal-port", "0", "--http-port", "0"]
        with log.open("w") as output:
            server = self._server = subprocess.Popen(command, cwd=self.folder, env=self._environment, stderr=output)

        def is_ready() -> bool | None:
            text = log.read_text(errors="replace")
            if server.poll() is not None:
                raise RuntimeError(f"the server exited with status {server.returncode}:\n{text}")
            return "Cluster is ready!" in text or None

        poll("the server to start", is_ready)

    def kill_server(self) -> None:
        if self._server is not None:
            self._server.kill()
            self._server.wait()
