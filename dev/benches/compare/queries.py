"""Measures the latency of queries, and the memory and CPU use of many queries."""

import argparse
import os
import threading
import time
from contextlib import contextmanager
from statistics import median, quantiles
from typing import Any, Dict, Iterator, List, Tuple

import rows
import servers
from rest import Rest, number

RATE = 100
IDLE, BUSY = 1_000, 100
IDLE_SECONDS = 20
FILTER = "SELECT n FROM {0} WHERE n >= 0"
GROUPS = "SELECT n, COUNT(*) AS count FROM {0} GROUP BY n"


@contextmanager
def alone(settings: argparse.Namespace, folder: str) -> Iterator[Tuple[servers.Server, Rest]]:
    """Starts a new server with one empty stream."""
    os.mkdir(folder)
    server = servers.hstream(settings.sql_server, folder, http_port="0")
    try:
        rest = Rest(server)
        rest.sql("CREATE STREAM rides;")
        yield server, rest
    finally:
        server.stop()


def delays(rest: Rest, name: str, select: str, count: int) -> Tuple[List[float], List[float]]:
    """Measures milliseconds from a row's scheduled append until it is stored, and until its result arrives."""
    source = "of_" + name
    rest.sql("CREATE STREAM %s;" % source)
    rest.sql("CREATE STREAM %s AS %s;" % (name, select.format(source)))
    came: Dict[int, float] = {}
    results = rest.read(name, "follow=true")

    def take() -> None:
        while len(came) < count:
            came.setdefault(int(number(next(results)["n"])), time.perf_counter())

    taking = threading.Thread(target=take, daemon=True)
    taking.start()
    begun, stored = time.perf_counter(), []
    for each in range(count):
        time.sleep(max(0, begun + each / RATE - time.perf_counter()))
        rest.append(source, {"n": each})
        stored.append(time.perf_counter())
    taking.join(timeout=60)
    if len(came) < count:
        raise SystemExit("compare: %d of %d results of %s have come" % (len(came), count, name))
    due = [begun + each / RATE for each in range(count)]
    return (
        [(at - since) * 1000 for at, since in zip(stored, due)],
        [(came[each] - since) * 1000 for each, since in enumerate(due)],
    )


def first_results(rest: Rest, count: int) -> List[float]:
    """Measures milliseconds from the creation of a query until its first result."""
    found = []
    for each in range(count):
        name = "first%d" % each
        rest.sql("CREATE STREAM %s AS %s;" % (name, FILTER.format("rides")))
        answered = time.perf_counter()
        rest.append("rides", {"n": each})
        next(rest.read(name, "follow=true"))
        found.append((time.perf_counter() - answered) * 1000)
    return found


def idle(server: servers.Server, rest: Rest) -> Dict[str, float]:
    """Measures the memory and CPU use of idle queries."""
    before = server.memory()
    for each in range(IDLE):
        rest.sql("CREATE STREAM idle%d AS %s;" % (each, FILTER.format("rides")))
    held, used = server.memory() - before, server.cpu()
    time.sleep(IDLE_SECONDS)
    return {"KiB of a query": held / IDLE / 1024, "CPU, percent": (server.cpu() - used) * 100 / IDLE_SECONDS}


def busy(server: servers.Server, rest: Rest, count: int) -> float:
    """Measures CPU microseconds per row and query, while all queries follow the same stream."""
    names = ["busy%d" % each for each in range(BUSY)]
    for name in names:
        rest.sql("CREATE STREAM %s AS SELECT line FROM rides WHERE delay < 0;" % name)
    before = server.cpu()
    rest.fill("rides", rows.blocks(count, '{"data": ', "}"))
    while any(rest.query(name)["rows_read"] < count for name in names):
        time.sleep(0.1)
    return (server.cpu() - before) * 1e6 / count / BUSY


def show_queries(settings: argparse.Namespace, folder: str) -> Dict[str, Any]:
    found: Dict[str, Any] = {}
    samples = 3 * RATE if settings.quick else 20 * RATE
    with alone(settings, os.path.join(folder, "delays")) as (_, rest):
        print("%d rows a second, milliseconds: median, 99 of 100" % RATE)
        for name, select in (("filter", FILTER), ("groups", GROUPS)):
            stored, came = delays(rest, name, select, samples)
            found[name] = {"stored": stored, "result": came}
            cells = (median(stored), quantiles(stored, n=100)[-1], median(came), quantiles(came, n=100)[-1])
            print("  %s: until stored %.1f, %.1f; until the result has come %.1f, %.1f" % (name, *cells))
        found["first result"] = first_results(rest, 20)
        print("from the answer to a create to the first result: %.1f ms" % median(found["first result"]))
    with alone(settings, os.path.join(folder, "idle")) as (server, rest):
        found["idle"] = idle(server, rest)
        print("%d idle queries: %s" % (IDLE, ", ".join("%s %.1f" % each for each in found["idle"].items())))
    with alone(settings, os.path.join(folder, "busy")) as (server, rest):
        found["busy"] = busy(server, rest, 200_000 if settings.quick else 1_000_000)
        print("%d busy queries over one stream: %.2f µs of CPU for a row and query" % (BUSY, found["busy"]))
    return found
