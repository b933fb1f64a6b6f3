"""Measures the queries in events per second of CPU time, beside Flink SQL. Fails if a result differs from DuckDB's."""

import argparse
import os
from contextlib import ExitStack
from statistics import geometric_mean, median
from typing import Dict, List, Optional

from engines import FLINK, OURS

from nexmark.events import FIELDS, Events
from nexmark.flink import Flink
from nexmark.ours import Failure, Ours
from nexmark.statements import QUERIES, Query

EVENTS, QUICK_EVENTS = 1_000_000, 100_000
#: Queries without bids read 8 % of the events. They get this many times the events, so that they take measurable time.
FACTOR_WITHOUT_BIDS = 10
#: The resolution of CPU times.
MIN_SECONDS = 0.01
ROW = "%-4s %-28s%12s%12s%8s"

#: Events per second of CPU time, by engine.
Rates = Dict[str, float]


def compare(settings: argparse.Namespace, folder: str) -> Dict[str, Rates]:
    count = settings.records or (QUICK_EVENTS if settings.quick else EVENTS)
    queries = selected(settings.queries)
    measurements: Dict[str, Rates] = {}
    print("Nexmark with %d events, thousands of events per second of CPU time" % count)
    print(ROW % ("", "", OURS, FLINK, "ratio"), flush=True)
    with ExitStack() as stack:
        flink = None
        if any(part.lower() in FLINK.lower() for part in settings.only):
            flink = Flink(settings.flink, os.path.join(folder, "flink"))
            stack.callback(flink.stop)
        for name, reads_bids in (("all", True), ("sellers", False)):
            part = [query for query in queries if query.reads_bids == reads_bids]
            if part:
                tables = list(FIELDS) if reads_bids else ["person", "auction"]
                events = Events(count * (1 if reads_bids else FACTOR_WITHOUT_BIDS), tables, os.path.join(folder, name))
                measurements.update(measure(settings, part, events, flink))
    summarise(queries, measurements)
    return measurements


def selected(names: Optional[str]) -> List[Query]:
    if not names:
        return QUERIES
    unknown = set(names.split(",")) - {query.name for query in QUERIES}
    if unknown:
        raise SystemExit("compare: unknown queries %s; the names are q0 to q22" % ", ".join(sorted(unknown)))
    return [query for query in QUERIES if query.name in names.split(",")]


def measure(
    settings: argparse.Namespace, queries: List[Query], events: Events, flink: Optional[Flink]
) -> Dict[str, Rates]:
    """Runs each query on both engines in turn. A query that fails on our server is reported and left out."""
    if flink:
        flink.load(events)
        flink.warm([query for query in queries if not query.flink_lacks][:2])
    events.add_closing_rows()
    measurements = {}
    ours = Ours(settings.sql_server, events)
    try:
        ours.load()
        for query in queries:
            engines = {OURS: ours.run, **({FLINK: flink.run} if flink and not query.flink_lacks else {})}
            try:
                rounds = [{name: run(query) for name, run in engines.items()} for _ in range(settings.rounds)]
            except Failure as failure:
                print("%-4s FAILED: %s" % (query.name, failure), flush=True)
                continue
            seconds = {name: max(MIN_SECONDS, median(each[name] for each in rounds)) for name in engines}
            measurements[query.name] = {name: events.count / used for name, used in seconds.items()}
            show(query, measurements[query.name])
    finally:
        ours.stop()
    return measurements


def show(query: Query, rates: Rates) -> None:
    cells = ["%.0f" % (rates[name] / 1000) if name in rates else "-" for name in (OURS, FLINK)]
    ratio = "%.1f" % (rates[OURS] / rates[FLINK]) if FLINK in rates else "-"
    print(ROW % (query.name, query.title, *cells, ratio), flush=True)


def summarise(queries: List[Query], measurements: Dict[str, Rates]) -> None:
    ratios = {name: rates[OURS] / rates[FLINK] for name, rates in measurements.items() if FLINK in rates}
    if ratios:
        lowest = min(ratios, key=ratios.__getitem__)
        cells = (len(ratios), geometric_mean(ratios.values()), ratios[lowest], lowest)
        print("Ratios of %d queries: geometric mean %.1f, lowest %.1f (%s)" % cells)
    for query in queries:
        if query.flink_lacks:
            print("%s cannot express %s: %s" % (FLINK, query.name, query.flink_lacks))
    print("%d of %d results of %s equal DuckDB's" % (len(measurements), len(queries), OURS))
    failed = [query.name for query in queries if query.name not in measurements]
    if failed:
        raise SystemExit("compare: %s failed" % ", ".join(failed))
