"""Measures a table and its views: memory, restarts and reads, and updates with an outcome beside PostgreSQL."""

import argparse
import os
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from typing import Any, Dict, Iterator, List

import database
import indexes
import servers
from rest import Rest, answered

ROWS, QUICK_ROWS, CUSTOMERS = 2_000_000, 200_000, 20_000
CLIENTS, UPDATE_SECONDS, READS = 32, 5, 500
ORDERS = "CREATE TABLE o (id BIGINT PRIMARY KEY, cust INT, units INT, cents BIGINT, status TEXT, day DATE)"
VIEWS = {
    "counted": "SELECT COUNT(*) AS n FROM o",
    "filtered": "SELECT * FROM o WHERE cust = 5",
    "summed": "SELECT c.region, SUM(o.cents) AS cents FROM o JOIN c ON o.cust = c.id GROUP BY c.region",
    "joined": "SELECT o.id, c.name, o.cents FROM o JOIN c ON o.cust = c.id",
}
BY_KEY = "SELECT cents FROM o WHERE id = 7"
JOIN = "SELECT o.cents FROM c JOIN o ON o.id = c.last_order WHERE c.id = 7"
UPDATE = "UPDATE o SET units = units + 1 WHERE id = %s AND units >= 0"


def orders(rows: int) -> Iterator[bytes]:
    line = b'{"data":{"id":%d,"cust":%d,"units":0,"cents":%d,"status":"paid","day":"2026-01-15"}}\n'
    for first in range(0, rows, 10_000):
        yield b"".join(line % (n, n % CUSTOMERS, n % 9973) for n in range(first, min(first + 10_000, rows)))


def read_milliseconds(rest: Rest, select: str) -> float:
    started = time.perf_counter()
    (_,) = rest.call("POST", "/v1/sql", select, "application/sql")
    return (time.perf_counter() - started) * 1000


class Node:
    def __init__(self, program: str, folder: str):
        self.program, self.folder = program, folder
        self.start()

    def start(self) -> None:
        self.server = servers.hstream(self.program, self.folder, http_port="0")
        self.rest = Rest(self.server)

    def load(self, rows: int) -> None:
        self.rest.sql(ORDERS)
        self.rest.sql("CREATE TABLE c (id INT PRIMARY KEY, name TEXT, region INT, last_order BIGINT)")
        line = b'{"data":{"id":%d,"name":"customer %d","region":%d,"last_order":%d}}\n'
        self.rest.fill("c", [b"".join(line % (n, n, n % 20, n * 3) for n in range(CUSTOMERS))])
        self.rest.fill("o", orders(rows))
        self.wait_for(["o", "c"])

    def wait_for(self, names: List[str]) -> None:
        """A read waits for a restore or a build, but not for any length of time."""
        deadline = time.monotonic() + servers.START_SECONDS
        for name in names:
            while True:
                try:
                    self.rest.sql("SELECT * FROM %s LIMIT 1" % name)
                    break
                except SystemExit:
                    if time.monotonic() > deadline:
                        raise
                    time.sleep(0.1)

    def restart_cpu(self, names: List[str]) -> float:
        self.server.stop()
        self.start()
        self.wait_for(names)
        return self.server.cpu()

    def build_views(self) -> None:
        for name, select in VIEWS.items():
            self.rest.sql("CREATE VIEW %s AS %s" % (name, select))
            self.wait_for([name])

    def held_mebibytes(self) -> Dict[str, float]:
        metrics = answered(self.rest.connection, "GET", "/metrics", None, "text/plain").read().decode()
        found = re.findall(r'^hstream_query_held_bytes\{.*?query\w*="(\w+)".*\} (\S+)$', metrics, re.MULTILINE)
        return {name: float(size) / 2**20 for name, size in found}

    def peak_mebibytes(self) -> float:
        status = Path("/proc/%d/status" % self.server.process.pid).read_text()
        return int(re.findall(r"VmHWM:\s+(\d+) kB", status)[0]) / 1024

    def expect(self, select: str, value: int) -> None:
        if self.rest.sql(select) != [{"n": value}]:
            raise SystemExit("compare: %s does not give %d" % (select, value))


def update_rates(node: Node, settings: argparse.Namespace, rows: int) -> List[float]:
    """Our updates per second, and those of PostgreSQL with prepared statements."""
    script = os.path.join(node.folder, "update.sql")
    Path(script).write_text("\\set id random(0, %d)\n%s;\n" % (rows - 1, UPDATE % ":id"))
    statement = UPDATE % "$1" + " WITH (WAIT = TRUE)"
    command = [settings.statements, node.server.address, statement, *map(str, (rows, CLIENTS, UPDATE_SECONDS))]
    options = ["-n", "-M", "prepared", "-c", str(CLIENTS), "-T", str(UPDATE_SECONDS), "-f", script, "postgres"]
    ours, theirs = [], []
    with database.started("fsync=on", "wal_level=replica", "max_wal_size=8GB", "shared_buffers=1GB") as postgres:
        fill = "INSERT INTO o SELECT n, n %% %d, 0, n %% 9973, 'paid', '2026-01-15' FROM generate_series(0, %d) n"
        postgres.query("%s; %s; VACUUM ANALYZE o" % (ORDERS, fill % (CUSTOMERS, rows - 1)))
        for _ in range(settings.rounds):
            report = subprocess.check_output(postgres.client("pgbench", *options), text=True)
            theirs.append(float(re.findall(r"^tps = (\S+)", report, re.MULTILINE)[0]))
            ours.append(int(subprocess.check_output(command)))
    node.expect("SELECT SUM(units) AS n FROM o", sum(ours))
    return [median(ours) / UPDATE_SECONDS, median(theirs)]


def pauses_for_new_columns(node: Node) -> List[float]:
    """The milliseconds of the slowest read and of the slowest update, while the table gains three columns."""

    def add_columns() -> None:
        for number in range(3):
            time.sleep(0.5)
            node.rest.sql("ALTER TABLE o ADD COLUMN note_%d TEXT DEFAULT 'none'" % number)
            node.wait_for(["o"])

    def slowest(statement: str) -> float:
        rest, times = Rest(node.server), [0.0]
        while not adding.done():
            times.append(read_milliseconds(rest, statement))
            time.sleep(0.005)
        return max(times)

    with ThreadPoolExecutor(3) as pool:
        adding = pool.submit(add_columns)
        pauses = list(pool.map(slowest, [BY_KEY, UPDATE % "7" + " WITH (WAIT = TRUE)"]))
    adding.result()
    return pauses


def compare(settings: argparse.Namespace, folder: str) -> Dict[str, Any]:
    rows = settings.records or (QUICK_ROWS if settings.quick else ROWS)
    figures: Dict[str, Any] = {}

    def show(name: str, value: float, base: float = 0) -> None:
        figures[name] = [value, base] if base else value
        ratio = "%12.2f%8.2f" % (base, value / base) if base else ""
        print("%-64s%12.2f%s" % (name, value, ratio), flush=True)

    def paced_read() -> float:
        time.sleep(0.005)
        return read_milliseconds(reader, BY_KEY)

    node = Node(settings.server, folder)
    try:
        node.load(rows)
        show("CPU seconds to load %d rows" % rows, node.server.cpu())
        show("Updates per second, and in PostgreSQL", *update_rates(node, settings, rows))
        without_views = node.restart_cpu(["o", "c"])
        reader = Rest(node.server)
        pairs = [(read_milliseconds(reader, JOIN), read_milliseconds(reader, BY_KEY)) for _ in range(READS)]
        show("Milliseconds for a one-row join, and for a read by key", *map(median, zip(*pairs)))
        idle, busy, started = sorted(paced_read() for _ in range(READS)), [], time.perf_counter()
        with ThreadPoolExecutor(1) as pool:
            build = pool.submit(node.build_views)
            while not build.done():
                busy.append(paced_read())
        build.result()
        show("Seconds to build the views", time.perf_counter() - started)
        for percentile in (50, 99):
            times = (each[len(each) * percentile // 100] for each in (sorted(busy), idle))
            show("Milliseconds for a read by key during builds, and idle, p%d" % percentile, *times)
        for name, held in node.held_mebibytes().items():
            show("MiB held by " + name, held)
        show("Peak MiB of the process", node.peak_mebibytes())
        show("CPU seconds to restart with the views, and without", node.restart_cpu(["o", "c", *VIEWS]), without_views)
        show("Peak MiB of that restart", node.peak_mebibytes())
        for name, pause in zip(("read", "update"), pauses_for_new_columns(node)):
            show("Milliseconds for the slowest %s during ADD COLUMN" % name, pause)
        node.expect("SELECT n FROM counted", rows)
        node.expect("SELECT COUNT(*) AS n FROM joined", rows)
        node.expect("SELECT SUM(cents) AS n FROM summed", sum(n % 9973 for n in range(rows)))
    finally:
        node.server.stop()
    os.mkdir(os.path.join(folder, "indexes"))
    node = Node(settings.server, os.path.join(folder, "indexes"))
    try:
        indexes.measure(node, rows, settings.rounds, show)
    finally:
        node.server.stop()
    return figures
