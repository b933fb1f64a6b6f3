"""Measures SELECT over stored records beside DuckDB, which reads the same rows as JSON lines.

To save disk space, DuckDB's file is deleted before the server is loaded.
"""

import argparse
import os
import time
from statistics import median
from typing import Any, Callable, Dict, Iterator, List, NamedTuple, Tuple

import duckdb
import servers
from engines import OURS
from rest import Rest

RECORDS, QUICK_RECORDS = 100_000_000, 2_000_000
BLOCK_ROWS = 1_000_000
DUCKDB = "DuckDB"
#: Each value is a hash of the row's number.
ROWS = """SELECT 'U' || hash(n * 3) % 9 AS line, hash(n * 3 + 1) % 1000 AS car, hash(n * 3 + 2) % 600 AS delay
    FROM range({0}, {1}) AS numbers(n)"""
STATEMENTS = {
    "WHERE": "SELECT line, car, delay FROM rides WHERE delay >= 594 AND car < 10",
    "GROUP BY": "SELECT car, COUNT(*) AS n, SUM(delay) AS total, MAX(delay) AS longest FROM rides GROUP BY car",
}

Rows = List[Tuple[Any, ...]]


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


def record_blocks(database: Any, count: int, folder: str) -> Iterator[bytes]:
    """Renders the rows in the server's REST format."""
    path = os.path.join(folder, "block.json")
    for first in range(0, count, BLOCK_ROWS):
        rows = ROWS.format(first, min(count, first + BLOCK_ROWS))
        database.execute("COPY (SELECT data FROM (%s) AS data) TO '%s' (FORMAT json)" % (rows, path))
        with open(path, "rb") as block:
            yield block.read()


def measure_ours(program: str, database: Any, count: int, folder: str, rounds: int) -> Dict[str, Measurement]:
    server = servers.hstream(program, folder, http_port="0")
    try:
        rest = Rest(server)
        rest.sql("CREATE STREAM rides")
        rest.fill("rides", record_blocks(database, count, folder))
        files = [os.path.join(parent, name) for parent, _, names in os.walk(folder + "/data") for name in names]
        print("%s stores %.2f GB" % (OURS, sum(os.stat(file).st_blocks * 512 for file in files) / 1e9), flush=True)
        return measure(lambda statement: [tuple(row.values()) for row in rest.sql(statement)], server.cpu, rounds)
    finally:
        server.stop()


def compare(settings: argparse.Namespace, folder: str) -> Dict[str, Any]:
    count = settings.records or (QUICK_RECORDS if settings.quick else RECORDS)
    database = duckdb.connect(config={"temp_directory": folder, "autoinstall_known_extensions": False})
    database.execute("SET enable_progress_bar = false")
    theirs = measure_duckdb(database, count, folder, settings.rounds)
    ours = measure_ours(settings.sql_server, database, count, folder, settings.rounds)
    print("%g million stored records, median seconds: wall, CPU" % (count / 1e6))
    print("%-10s%20s%20s%24s" % ("", OURS, DUCKDB, "%s / %s" % (DUCKDB, OURS)))
    figures = {}
    for name in STATEMENTS:
        if ours[name].rows != theirs[name].rows:
            raise SystemExit("compare: the result of %s differs from DuckDB's" % STATEMENTS[name])
        both = {OURS: ours[name], DUCKDB: theirs[name]}
        seconds = [(median(each.wall), median(each.cpu)) for each in both.values()]
        ratios = tuple(other / max(own, 0.01) for own, other in zip(*seconds))
        print("%-10s%20s%20s%24s" % (name, *("%.2f, %.2f" % pair for pair in (*seconds, ratios))))
        figures[name] = {engine: {"wall": each.wall, "cpu": each.cpu} for engine, each in both.items()}
    return figures
