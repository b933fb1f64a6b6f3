"""Compares HStreamDB with Flink on the same SQL and rows, in rows per second of CPU time.

The engines alternate, and the first round of each is a warm-up. A run fails unless the results are complete.
"""

import argparse
import os
import shutil
import time
from statistics import median
from typing import Any, Callable, Dict, List, NamedTuple

import rows
import servers
from flink_sql import FlinkSql
from queries import show_queries
from rest import Rest, number
from takeover import show_takeovers

OURS, TEXT, FLINK = "HStreamDB", "HStreamDB, JSON as text", "Flink SQL"
#: The prefix that wraps each row in the server's REST format.
FORMS = {OURS: '{"data": ', TEXT: '{"type": "RAW", "data": '}
WHERE = "WHERE delay >= %d" % rows.LATE
TOTALS = "COUNT(*) AS n, SUM(delay) AS total, MAX(delay) AS longest"
WINDOW, FLINK_WINDOW = ("INTERVAL %s SECOND" % written % rows.WINDOW_SECONDS for written in ("%d", "'%d'"))

Measurements = Dict[str, Dict[str, List[float]]]


class Work(NamedTuple):
    """A query in both dialects. `{0}` is its output and `{1}` its input."""

    name: str
    ours: str
    flink: str
    results: Callable[[int], int]


WORKS = [
    Work(
        "SELECT … WHERE",
        "CREATE STREAM {0} AS SELECT line, car, delay FROM {1} " + WHERE + " WITH (START = EARLIEST);",
        "INSERT INTO late SELECT line, car, delay FROM rides " + WHERE,
        rows.late,
    ),
    Work(
        "TUMBLE … GROUP BY",
        "CREATE STREAM {0} AS SELECT car, " + TOTALS + " FROM TUMBLE({1}, at, " + WINDOW + ") GROUP BY car EMIT FINAL "
        "WITH (START = EARLIEST, GRACE = INTERVAL 1 SECOND, IDLE_TIMEOUT = INTERVAL 1 SECOND);",
        "INSERT INTO busy SELECT car, " + TOTALS + " FROM TUMBLE(TABLE timed, DESCRIPTOR(t), " + FLINK_WINDOW + ") "
        "GROUP BY window_start, window_end, car",
        rows.groups,
    ),
]


class Ours:
    """A server with one stream of the rows for each format."""

    def __init__(self, settings: argparse.Namespace, folder: str, count: int):
        os.mkdir(folder)
        self.server = servers.hstream(settings.sql_server, folder, http_port="0")
        self.rest, self.count, self.runs = Rest(self.server), count, 0
        self.streams = {name: "rides%d" % index for index, name in enumerate(FORMS)}
        for name, stream in self.streams.items():
            self.rest.sql("CREATE STREAM %s;" % stream)
            self.rest.fill(stream, rows.blocks(count, FORMS[name], "}"))

    def run(self, name: str, work: Work) -> float:
        self.runs += 1
        result, before = "result%d" % self.runs, self.server.cpu()
        self.rest.sql(work.ours.format(result, self.streams[name]))
        wanted = work.results(self.count)
        query = self.wait(result, wanted)
        used = self.server.cpu() - before
        if query["rows_written"] != wanted or query["rows_dropped"]:
            raise SystemExit("compare: %d results and not %d: %s" % (query["rows_written"], wanted, query))
        if work is WORKS[1]:
            # Results are written shortly after they are counted.
            found = self.rest.read(result, "follow=true&limit=%d" % wanted)
            check(sum(number(row["n"]) for row in found), self.count)
        self.rest.sql("TERMINATE QUERY %s;" % result)
        return used

    def stop(self) -> None:
        self.server.stop()

    def wait(self, result: str, wanted: int) -> Any:
        """Waits until all rows are read and all results are written. The last windows close seconds later."""
        while True:
            query = self.rest.query(result)
            if query["trouble"]:
                raise SystemExit("compare: %s" % query)
            if query["rows_read"] >= self.count and query["rows_written"] >= wanted:
                return query
            time.sleep(0.1)


class Flink:
    """A JVM that reads the rows from files. It keeps its JIT-compiled code between rounds."""

    def __init__(self, settings: argparse.Namespace, folder: str, count: int):
        self.folder, self.count = folder, count
        parts = [os.path.join(folder, "rides", str(part)) for part in range(os.cpu_count() or 1)]
        os.makedirs(os.path.dirname(parts[0]))
        files = [open(part, "wb") for part in parts]
        for index, block in enumerate(rows.blocks(count)):
            files[index % len(files)].write(block)
        for file in files:
            file.close()
        self.sql = FlinkSql(settings.flink, folder, ["-Xmx2g"], {"parallelism.default": str(len(parts))})
        ride = "line STRING, car INT, delay INT"
        time_of = ", `at` BIGINT, t AS TO_TIMESTAMP_LTZ(`at`, 3), WATERMARK FOR t AS t - INTERVAL '1' SECOND"
        self.table("rides", ride, "rides")
        self.table("timed", ride + time_of, "rides")
        self.table("late", ride, "late")
        self.table("busy", "car INT, n BIGINT, total BIGINT, longest INT", "busy")

    def table(self, name: str, columns: str, folder: str) -> None:
        self.sql.json_table(name, columns, os.path.join(self.folder, folder))

    def run(self, _name: str, work: Work) -> float:
        before = self.sql.cpu()
        self.sql.execute(work.flink)
        used = self.sql.cpu() - before
        result = os.path.join(self.folder, work.flink.split()[2])
        check(sum(lines(os.path.join(result, part)) for part in os.listdir(result)), work.results(self.count))
        shutil.rmtree(result)
        return used

    def stop(self) -> None:
        self.sql.stop()


def lines(path: str) -> int:
    with open(path, "rb") as file:
        return sum(block.count(b"\n") for block in iter(lambda: file.read(1 << 20), b""))


def check(found: float, expected: int) -> None:
    if found != expected:
        raise SystemExit("compare: the results have %d rows and not %d" % (found, expected))


def measure(settings: argparse.Namespace, folder: str) -> Measurements:
    """Measures CPU seconds per million rows, by workload and contender."""
    count = settings.records or (1_000_000 if settings.quick else 5_000_000)
    count = max(1, count // rows.ROWS_OF_BLOCK) * rows.ROWS_OF_BLOCK
    names = [name for name in (*FORMS, FLINK) if any(part.lower() in name.lower() for part in settings.only)]
    measurements: Measurements = {work.name: {name: [] for name in names} for work in WORKS}
    running: Dict[str, Any] = {}
    try:
        if set(names) & set(FORMS):
            ours = Ours(settings, os.path.join(folder, "ours"), count)
            running.update({name: ours for name in FORMS})
        if FLINK in names:
            running[FLINK] = Flink(settings, os.path.join(folder, "flink"), count)
        for round_index in range(settings.rounds + 1):
            for work in WORKS:
                for name in names if round_index % 2 == 0 else reversed(names):
                    used = running[name].run(name, work)
                    if round_index > 0:
                        measurements[work.name][name].append(used * 1e6 / count)
    finally:
        for each in running.values():
            each.stop()
    print("%g million rows as JSON, thousands of rows per second of CPU time (lowest to highest)" % (count / 1e6))
    for name in names:
        cells = [rates(measurements[work.name][name]) for work in WORKS]
        print("%-26s%26s%26s" % (name, *cells))
    return measurements


def rates(used: List[float]) -> str:
    """Formats CPU microseconds per row as a rate: the median and the range."""
    return "%.0f %15s" % (1e3 / median(used), "(%.0f to %.0f)" % (1e3 / max(used), 1e3 / min(used)))


def compare(settings: argparse.Namespace, folder: str) -> Dict[str, Any]:
    """Runs all SQL benchmarks."""
    measurements: Dict[str, Any] = dict(measure(settings, folder))
    if any(part.lower() in OURS.lower() for part in settings.only):
        measurements["queries"] = show_queries(settings, folder)
        measurements["takeover"] = show_takeovers(settings, folder)
    return measurements
