"""Finds and kills the connector programs of a server."""

from __future__ import annotations

import contextlib
import os
import signal
from pathlib import Path
from typing import Collection

from server import poll


def _children(servers: Collection[int], name: str, command: str) -> list[int]:
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            parent = int((process / "stat").read_text().rpartition(")")[2].split()[1])
            arguments = (process / "cmdline").read_text().split("\0") if parent in servers else [""]
        except OSError:
            continue  # It has exited.
        if Path(arguments[0]).name == name and command in arguments:
            found.append(int(process.name))
    return found


def kill_connectors(servers: Collection[int], name: str, command: str) -> None:
    """Waits until a child of these processes runs a command of the program `name`, and kills all that do."""
    for process in poll(f"{name} to run", lambda: _children(servers, name, command) or None):
        with contextlib.suppress(ProcessLookupError):
            os.kill(process, signal.SIGKILL)
