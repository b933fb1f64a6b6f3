"""What only the server of `make python` does. All other tests have a server with the store on NATS."""

from __future__ import annotations

import socket
import subprocess

from clone import CLONE, SCRATCH, environment


def wrong_refusal() -> str | None:
    """What is wrong with the answer to ``--store`` of the server that the README has installed."""
    program = CLONE / "env/bin/hstream-server"
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        command = [str(program), "--store", f"nats://127.0.0.1:{unused.getsockname()[1]}"]
        try:
            ended = subprocess.run(command, cwd=SCRATCH, env=environment(), capture_output=True, text=True, timeout=60)
        except (OSError, subprocess.TimeoutExpired) as error:
            return str(error)
    if ended.returncode == 1 and "`make python NATS=1`" in ended.stderr:
        return None
    return f"it ended with {ended.returncode} and said: {ended.stdout}{ended.stderr}"
