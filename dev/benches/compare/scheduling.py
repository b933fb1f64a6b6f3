"""Measures workers with batches, slow links and failing records, beside NATS JetStream. It is part of `--workers`."""

import argparse
import json
import os
import subprocess
import tempfile
import uuid
from contextlib import ExitStack
from statistics import median
from typing import Any, Callable, Dict, List, NamedTuple, Optional

import servers
from links import LOOPBACK, Conditions, Link

PROGRAMS = os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "python")
TIMEOUT_SECONDS = 120

#: The fields of `Workload` in python/job_load.py.
Workload = Dict[str, Any]
Figures = Dict[str, float]


class Row(NamedTuple):
    name: str
    workload: Workload
    #: Computes the ratios from the figures of the workload and of its reference.
    ratios: Dict[str, Callable[[Figures, Figures], float]]
    #: How the reference differs from the workload, if there is one.
    reference: Optional[Workload] = None
    link: Conditions = LOOPBACK
    #: Whether the link is between our node and its store, instead of in front of the workers.
    has_distant_store: bool = False


def ratio_of(figure: str) -> Callable[[Figures, Figures], float]:
    return lambda own, reference: own[figure] / reference[figure]


ROWS = [
    *(
        Row(
            "bulk inserts, %s, %s" % ("shared" if shared else "not shared", "singly" if singly else "in bulk"),
            {"records": 40_000, "job_ms": 100, "batch": 1_000, "shared": shared, "singly": singly},
            {"rate ÷ ideal": lambda own, _: own["rate"] / 10_000},
        )
        for shared in (False, True)
        for singly in (False, True)
    ),
    Row(
        "slow link, 4 workers",
        {"records": 60, "size": 500_000, "job_ms": 20, "concurrency": 8, "workers": 4},
        {"rate ÷ 1 worker": ratio_of("rate"), "bytes ÷ 1 worker": ratio_of("bytes")},
        {"workers": 1},
        Conditions(40, megabits=20),
    ),
    Row(
        "failing records",
        {"records": 5_000, "job_ms": 5, "concurrency": 4, "postpone_every": 20},
        {
            "healthy ÷ all time": lambda own, _: own["healthy"],
            # No scheduler can know that a record fails before its first attempt.
            "÷ schedulable time": lambda own, _: own["healthy"] / (1 - own["first_failures"]),
        },
    ),
    Row(
        "busy loop, 400 handlers",
        {"records": 12_000, "job_ms": 20, "keys": 200, "busy_ms": 2, "concurrency": 400},
        {"rate ÷ 50 handlers": ratio_of("rate")},
        {"concurrency": 50},
    ),
    Row(
        "rejected records",
        {"records": 10_000, "job_ms": 5, "singly": True, "concurrency": 16, "reject_every": 5},
        {"rate ÷ none rejected": ratio_of("rate")},
        {"reject_every": 0},
        Conditions(20),
        has_distant_store=True,
    ),
]


def measure(settings: argparse.Namespace, folder: str, row: Row, is_peer: bool) -> Figures:
    """Runs a row on new servers, and returns its rate and its ratios."""
    with ExitStack() as stack:
        link = Link(settings.link)
        stack.callback(link.stop)

        def start(launch: Callable[..., servers.Server], program: str, *flags: Any) -> str:
            server = launch(program, tempfile.mkdtemp(dir=folder), *flags)
            stack.callback(server.stop)
            return server.address.rpartition("/")[2]

        has_nats = is_peer or row.has_distant_store
        direct = start(servers.nats, settings.nats) if has_nats else start(servers.hstream, settings.server)
        link.point_at(direct)
        link.set(row.link)
        address = direct if row.link == LOOPBACK else link.address
        if has_nats and not is_peer:
            flags = ["--internal-port", "0", "--store", "nats://%s/compare" % link.address]
            direct = address = start(servers.hstream, settings.server, "none", flags)

        def run(workload: Workload) -> Figures:
            program = [settings.python, os.path.join(PROGRAMS, "nats_scheduling.py" if is_peer else "scheduling.py")]
            arguments = [direct, address, "s" + uuid.uuid4().hex, json.dumps(workload)]
            subprocess.run([*program, "append", *arguments], timeout=TIMEOUT_SECONDS, check=True)
            # Reading the link's counters resets its connections, which a node's store must keep.
            before = link.set(row.link)["to_client"] if address != direct else 0
            output = subprocess.check_output([*program, "consume", *arguments], timeout=TIMEOUT_SECONDS)
            after = link.set(row.link)["to_client"] if address != direct else 0
            figures = json.loads(output)
            return {**figures, "bytes": (after - before) / max(1, figures["finished"])}

        own = run(row.workload)
        reference = run({**row.workload, **row.reference}) if row.reference else {}
    return {"records/s": own["rate"], **{name: ratio(own, reference) for name, ratio in row.ratios.items()}}


def compare(settings: argparse.Namespace, folder: str) -> Dict[str, List[Figures]]:
    rows = [row for row in ROWS if any(part.lower() in row.name.lower() for part in settings.only)]
    line, measurements = "%-36s%-22s%30s%30s", {}
    if rows:
        print("\n" + line % ("", "", "HStreamDB", "NATS"))
    for row in rows:
        pairs = [[measure(settings, folder, row, peer) for peer in (False, True)] for _ in range(settings.rounds)]
        ours, peer = map(list, zip(*pairs))
        measurements.update({row.name: ours, row.name + ", NATS": peer})
        for name in ours[0]:
            values = [[figures[name] for figures in rounds] for rounds in (ours, peer)]
            form = "%.2f (%.2f to %.2f)" if name in row.ratios else "%.1f (%.1f to %.1f)"
            cells = [form % (median(each), min(each), max(each)) for each in values]
            print(line % ("" if name in row.ratios else row.name, name, *cells), flush=True)
    return measurements
