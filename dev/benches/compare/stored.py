"""Measures SELECT over stored records beside DuckDB, which reads the same rows as JSON lines.

It also measures the latency of appends during a scan.

To save disk space, DuckDB's file is deleted before the server is loaded.
"""

import argparse
import os
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from statistics import median
from typing import Any, Callable, Dict, Iterator, List, NamedTuple, Tuple

import duckdb
import servers
from engines import OURS
from rest import Rest

RECORDS, QUICK_RECORDS = 100_000_000, 2_000_000
BLOCK_ROWS = 1_000_000
#: Concurrent connections that load the rows. The server converts the JSON of one connection on one core.
LOADERS = os.cpu_count() or 1
#: Seconds between an ack and the next append, and the minimum duration of a latency measurement.
APPEND_PAUSE, APPEND_SECONDS = 0.005, 3
DUCKDB = "DuckDB"
#: Each value is a hash of the row's number.
ROWS = """SELECT 'U' || hash(n * 3) % 9 AS line, hash(n * 3 + 1) % 1000 AS car, hash(n * 3 + 2) % 600 AS delay
    FROM range({0}, {1}) AS numbers(n)"""
STATEMENTS = {
    "WHERE": "SELECT line, car, delay FROM rides WHERE delay >= 594 AND car < 10",
    "GROUP BY": "SELECT car, COUNT(*) AS n, SUM(delay) AS total, MAX(delay) AS longest FROM rides GROUP BY car",
}

Rows = List[Tuple[Any, ...]]
#: Milliseconds: the median, the 99th percentile and the maximum.
Latency = Tuple[float, float, float]


class Measurement(NamedTuple):
    """The sorted result of a statement, and the seconds of each round."""

    rows: Rows
    wall: List[float]
    cpu: List[float]


def measure(run: Callable[[str], Rows], cpu: Callable[[], float], rounds: int) -> Dict[str, Measurement]:
    """Runs each statement once to fill the page cache, and then for each round."""
    measurements = {}
    for name, statement in STATEMENTS.items():
        measurement = measurements[name] = Measurement(sorted(run(statement)), [], [])
        for _ in range(rounds):
            started, before = time.perf_counter(), cpu()
            rows = run(statement)
            measurement.wall.append(time.perf_counter() - started)
            measurement.cpu.append(cpu() - before)
            if sorted(rows) != measurement.rows:
                raise SystemExit("compare: two runs of %s have different results" % statement)
    return measurements


def measure_duckdb(database: Any, count: int, folder: str, rounds: int) -> Dict[str, Measurement]:
    path = os.path.join(folder, "rides.json")
    database.execute("COPY (%s) TO '%s' (FORMAT json)" % (ROWS.format(0, count), path))
    options = "format = 'newline_delimited', columns = {line: 'VARCHAR', car: 'BIGINT', delay: 'BIGINT'}"
    database.execute("CREATE VIEW rides AS FROM read_json('%s', %s)" % (path, options))
    measurements = measure(lambda statement: database.execute(statement).fetchall(), time.process_time, rounds)
    print("%s reads %.2f GB" % (DUCKDB, os.path.getsize(path) / 1e9), flush=True)
    os.remove(path)
    return measurements


def record_blocks(database: Any, count: int, folder: str, loader: int) -> Iterator[bytes]:
    """Renders one loader's share of the rows in the server's REST format."""
    path = os.path.join(folder, "block-%d.json" % loader)
    for first in range(loader * BLOCK_ROWS, count, LOADERS * BLOCK_ROWS):
        rows = ROWS.format(first, min(count, first + BLOCK_ROWS))
        database.execute("COPY (SELECT data FROM (%s) AS data) TO '%s' (FORMAT json)" % (rows, path))
        with open(path, "rb") as block:
            yield block.read()


def load(server: servers.Server, database: Any, count: int, folder: str) -> None:
    def fill(loader: int) -> None:
        Rest(server).fill("rides", record_blocks(database.cursor(), count, folder, loader))

    with ThreadPoolExecutor(LOADERS) as threads:
        list(threads.map(fill, range(min(LOADERS, len(range(0, count, BLOCK_ROWS))))))


def append_latency(server: servers.Server, work: Callable[[], Any]) -> Latency:
    """Appends single records to another stream, while a thread repeats `work`."""
    rest, milliseconds = Rest(server), []
    deadline = time.monotonic() + APPEND_SECONDS

    def repeat() -> None:
        while time.monotonic() < deadline:
            work()

    with ThreadPoolExecutor(1) as threads:
        working = threads.submit(repeat)
        while not working.done():
            started = time.perf_counter()
            rest.append("live", {"car": 1})
            milliseconds.append((time.perf_counter() - started) * 1000)
            time.sleep(APPEND_PAUSE)
        working.result()
    milliseconds.sort()
    return median(milliseconds), milliseconds[len(milliseconds) * 99 // 100], milliseconds[-1]


def measure_appends(server: servers.Server) -> Dict[str, Latency]:
    rest = Rest(server)
    rest.sql("CREATE STREAM live")
    latencies = {"no scan": append_latency(server, partial(time.sleep, APPEND_SECONDS))}
    for name, statement in STATEMENTS.items():
        latencies[name] = append_latency(server, partial(rest.sql, statement))
    return latencies


def measure_ours(
    program: str, database: Any, count: int, folder: str, rounds: int
) -> Tuple[Dict[str, Measurement], Dict[str, Latency]]:
    server = servers.hstream(program, folder, http_port="0")
    try:
        rest = Rest(server)
        rest.sql("CREATE STREAM rides")
        load(server, database, count, folder)
        files = [os.path.join(parent, name) for parent, _, names in os.walk(folder + "/data") for name in names]
        print("%s stores %.2f GB" % (OURS, sum(os.stat(file).st_blocks * 512 for file in files) / 1e9), flush=True)
        scans = measure(lambda statement: [tuple(row.values()) for row in rest.sql(statement)], server.cpu, rounds)
        return scans, measure_appends(server)
    finally:
        server.stop()


def compare(settings: argparse.Namespace, folder: str) -> Dict[str, Any]:
    count = settings.records or (QUICK_RECORDS if settings.quick else RECORDS)
    database = duckdb.connect(config={"temp_directory": folder, "autoinstall_known_extensions": False})
    database.execute("SET enable_progress_bar = false")
    theirs = measure_duckdb(database, count, folder, settings.rounds)
    ours, latencies = measure_ours(settings.sql_server, database, count, folder, settings.rounds)
    print("%g million stored records, median seconds: wall, CPU" % (count / 1e6))
    print("%-10s%20s%20s%24s" % ("", OURS, DUCKDB, "%s / %s" % (DUCKDB, OURS)))
    figures: Dict[str, Any] = {"append latency": latencies}
    for name in STATEMENTS:
        if ours[name].rows != theirs[name].rows:
            raise SystemExit("compare: the result of %s differs from DuckDB's" % STATEMENTS[name])
        both = {OURS: ours[name], DUCKDB: theirs[name]}
        seconds = [(median(each.wall), median(each.cpu)) for each in both.values()]
        ratios = tuple(other / max(own, 0.01) for own, other in zip(*seconds))
        print("%-10s%20s%20s%24s" % (name, *("%.2f, %.2f" % pair for pair in (*seconds, ratios))))
        figures[name] = {engine: {"wall": each.wall, "cpu": each.cpu} for engine, each in both.items()}
    print("Append latency during a scan, milliseconds: median, 99th percentile, maximum")
    for name, latency in latencies.items():
        print("%-10s%20s" % (name, "%.1f, %.1f, %.1f" % latency))
    return figures
