"""Starts three nodes on one NATS server."""

from __future__ import annotations

import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Iterator, Sequence

from server import ROOT, Server, free_port, poll

NATS = os.environ.get("HSTREAM_NATS_SERVER", ROOT / ".setup/py/bin/nats-server")
NODES = 3


@contextmanager
def started_nats(folder: Path, settings: str = "") -> Iterator[str]:
    """Yields the address of a NATS server with these further settings."""
    config, log = folder / "nats.conf", folder / "nats.log"
    config.write_text(f'listen: "127.0.0.1:-1"\nmax_payload: 8MB\njetstream {{ store_dir: "{folder}" }}\n{settings}\n')
    with log.open("w") as output, subprocess.Popen([NATS, "-c", config], stderr=output) as nats:
        try:
            yield poll("NATS to start", lambda: re.search(r"client connections on (\S+)\n", log.read_text()))[1]
        finally:
            nats.kill()


@contextmanager
def started_cluster(postgres_ports: Sequence[int] = (), shared_flags: Sequence[str] = ()) -> Iterator[list[Server]]:
    """The ids of the nodes count from 1."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory(prefix="hstream-sql-")))
        address = stack.enter_context(started_nats(folder))
        ports = [free_port() for _ in range(NODES)]
        shared = ["--store", f"nats://{address}", "--auto-init", "--lease-ms", "4000", *shared_flags]
        shared += ["--seed-nodes", ",".join(f"127.0.0.1:{port}" for port in ports)]
        nodes = []
        for number, port in enumerate(ports, 1):
            own = folder / str(number)
            own.mkdir()
            flags = ["--server-id", str(number), "--internal-port", str(port), "--io-tasks-path", str(own / "io")]
            flags += ["--postgres-port", str(postgres_ports[number - 1])] if postgres_ports else []
            nodes.append(Server(own, [*shared, *flags]))
            stack.callback(nodes[-1].kill)
        with ThreadPoolExecutor(NODES) as pool:
            list(pool.map(Server.start, nodes))
        yield nodes
