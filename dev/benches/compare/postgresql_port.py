"""Runs psql and pgbench against the PostgreSQL port and against PostgreSQL. Both sync their writes."""

import argparse
import os
import re
import subprocess
import time
from pathlib import Path
from statistics import median
from typing import Any, Callable, Dict, List

import database
import servers
from postgres import program

ROWS, QUICK_ROWS = 1_000_000, 100_000
READERS, WRITERS, SECONDS = 8, 32, 5
COLUMNS = "id BIGINT%s, customer INT, price NUMERIC(12,2), status TEXT, at TIMESTAMP"


class System:
    """A table without a key stands for a stream in PostgreSQL."""

    def __init__(self, port: int, is_ours: bool, folder: str, rows: int):
        self.url = "postgresql://postgres@127.0.0.1:%d/postgres" % port
        self.is_ours, self.folder, self.rows = is_ours, folder, rows

    def psql(self, sql: str, *flags: str) -> str:
        command = [str(program("psql")), "-XqAt", *flags, "-c", sql, self.url]
        return subprocess.check_output(command, text=True, cwd=self.folder)

    def rate(self, sql: str, *flags: str) -> float:
        started = time.perf_counter()
        self.psql(sql, *flags)
        return self.rows / (time.perf_counter() - started)

    def create(self, name: str, has_key: bool) -> None:
        kind = "STREAM" if self.is_ours and not has_key else "TABLE"
        self.psql("SET client_min_messages = warning; DROP %s IF EXISTS %s" % (kind, name))
        self.psql("CREATE %s %s (%s)" % (kind, name, COLUMNS % (" PRIMARY KEY" if has_key else "")))

    def load(self, name: str, has_key: bool) -> float:
        self.create(name, has_key)
        rate = self.rate("\\copy %s FROM rows.csv CSV" % name)
        if not self.is_ours:
            self.psql("VACUUM ANALYZE " + name)
        return rate

    def fetch(self, name: str) -> float:
        """Also checks the preceding load."""
        rate = self.rate("SELECT * FROM " + name, "-F", ",", "-o", "fetched.csv")
        given, fetched = (
            sorted(Path(self.folder, file).read_bytes().split(b"\n")) for file in ("rows.csv", "fetched.csv")
        )
        if given != fetched:
            raise SystemExit("compare: %s at %s differs from the rows that were copied" % (name, self.url))
        return rate

    def pgbench(self, script: str, clients: int = READERS) -> float:
        options = ["-n", "-M", "prepared", "-c", str(clients), "-T", str(SECONDS), "-f", "-", self.url]
        script = "\\set id random(0, %d)\n%s" % (self.rows - 1, script)
        report = subprocess.check_output([str(program("pgbench")), *options], input=script, text=True)
        return float(re.findall(r"^tps = (\S+)", report, re.MULTILINE)[0])


CASES: Dict[str, Callable[[System], float]] = {
    "COPY FROM into a stream, rows": lambda system: system.load("events", False),
    "Fetch from a stream, rows": lambda system: system.fetch("events"),
    "COPY FROM into a table, rows": lambda system: system.load("orders", True),
    "Fetch from a table, rows": lambda system: system.fetch("orders"),
    "Prepared reads by key": lambda system: system.pgbench("SELECT price FROM orders WHERE id = :id;\n"),
    "Prepared updates by key": lambda system: system.pgbench(
        "UPDATE orders SET customer = customer + 1 WHERE id = :id AND customer >= 0;\n", WRITERS
    ),
}


def compare(settings: argparse.Namespace, folder: str) -> Dict[str, Any]:
    rows = settings.records or (QUICK_ROWS if settings.quick else ROWS)
    line = "%d,%d,%d.%02d,paid,2026-01-15 10:%02d:%02d\n"
    with open(os.path.join(folder, "rows.csv"), "w") as file:
        file.writelines(line % (n, n % 20_000, n % 997, n % 100, n // 60 % 60, n % 60) for n in range(rows))
    port = servers.free_port()
    flags = ["--internal-port", "0", "--data-dir", os.path.join(folder, "data"), "--postgres-port", str(port)]
    server = servers.hstream(settings.server, folder, cluster_flags=flags)
    figures: Dict[str, List[float]] = {}
    try:
        with database.started("fsync=on", "wal_level=replica", "max_wal_size=8GB", "shared_buffers=1GB") as postgres:
            systems = [System(port, True, folder, rows), System(postgres.port, False, folder, rows)]
            print("%-36s%12s%12s%8s" % ("Per second", "HStreamDB", "PostgreSQL", "Ratio"))
            for name, measure in CASES.items():
                rounds = [[measure(system) for system in systems] for _ in range(settings.rounds)]
                ours, theirs = figures[name] = [median(rates) for rates in zip(*rounds)]
                print("%-36s%12.0f%12.0f%8.2f" % (name, ours, theirs, ours / theirs), flush=True)
    finally:
        server.stop()
    return figures
