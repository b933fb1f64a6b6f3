"""Measures workers beside pull consumers of NATS JetStream, and consuming batches beside an earlier build.

The streams are appended once, and each run consumes one of them with a new subscription. A program fails if a record is
changed, repeated or out of its key's order, and times out if a record is lost.
"""

import argparse
import json
import os
import subprocess
import tempfile
from contextlib import ExitStack
from statistics import median
from typing import Any, Callable, Dict, List, NamedTuple

import scheduling
import servers

BENCHES = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
#: As in core-client/benches/jobs/mod.rs.
HANDLERS, JOB_MS, RECORD_BYTES = 8 * 16, 20, 100
IDEAL_RATE = HANDLERS * 1000 / JOB_MS
#: Records for empty handlers. The other workloads use a multiple of this.
RECORDS, QUICK_RECORDS = 200_000, 40_000
JOBS_PART, BATCHES_PART = 0.128, 10
#: Shard counts for consuming batches. With many shards, the yardstick's batches are small.
SHARDS = {"1 shard": [], "1,000 shards": ["1000"]}
TIMEOUT_SECONDS = 120
NATS_JOBS = "jobs, NATS"
#: The step of python/queues.py, its unit, and its reference.
QUEUE_ROWS = {
    "queue, after an outage": ("outage", "records/s", "before it"),
    "queue, page of 1,000,000": ("page", "ms", "of 1,000"),
}

#: A program's output. `consume` has the records per second and the CPU microseconds per record.
Figures = Dict[str, Any]
#: The figures of each round, by the name of the case.
Measurements = Dict[str, List[Figures]]


class Case(NamedTuple):
    name: str
    run: Callable[[], Figures]
    #: The case to divide the rate by. Empty if this case is such a reference.
    reference: str = ""


def output(command: List[str]) -> bytes:
    try:
        return subprocess.check_output(command, timeout=TIMEOUT_SECONDS)
    except subprocess.SubprocessError as error:
        raise SystemExit("compare: %s" % error) from None


class Streams:
    """Creates the streams of one server on their first use."""

    def __init__(self, program: str, address: str):
        self.program, self.address = program, address
        self.names: List[str] = []

    def consume(self, command: List[str], append_step: str, count: int) -> Callable[[], Figures]:
        name = "%s-%d" % (append_step, count)
        arguments = [self.address, name, str(count)]

        def run() -> Figures:
            if name not in self.names:
                output([self.program, append_step, *arguments])
                self.names.append(name)
            return json.loads(output([*command, *arguments]))

        return run


def job_cases(ours: Streams, nats: Streams, count: int) -> List[Case]:
    cases = [
        Case("jobs, %s%s" % (way, order), ours.consume([ours.program, step], append_step, count), NATS_JOBS)
        for step, order in (("jobs", ""), ("strict-jobs", ", strict order"))
        for append_step, way in (("append-bulk", "in bulk"), ("append-singly", "singly"))
    ]
    return [*cases, Case(NATS_JOBS, nats.consume([nats.program, "jobs"], "append", count))]


def empty_cases(settings: argparse.Namespace, ours: Streams, nats: Streams, count: int) -> List[Case]:
    def script(path: str) -> str:
        return os.path.normpath(os.path.join(BENCHES, path))

    def our_case(language: str, command: List[str], peer: str) -> Case:
        return Case("empty, " + language, ours.consume(command, "append-bulk", count), "empty, " + peer)

    def nats_case(client: str, command: List[str]) -> Case:
        return Case("empty, " + client, nats.consume(command, "append", count))

    python = [settings.python, script("python/workers.py")]
    erlang = ["escript", script("erlang/workers.escript")]
    package = os.path.abspath(settings.node_package or script("../../bindings-node/dist/index.js"))
    return [
        our_case("Rust", [ours.program, "empty"], "async-nats"),
        our_case("one key failing", [ours.program, "failing-key"], "Rust"),
        nats_case("async-nats", [nats.program, "empty"]),
        # The benchmark has no NATS client for Erlang, so the fastest one is the reference.
        our_case("Erlang", [*erlang, "one_process"], "async-nats"),
        our_case("Erlang, own_process", [*erlang, "own_process"], "async-nats"),
        our_case("Python, sync", [*python, "sync"], "nats-py"),
        our_case("Python, asyncio", [*python, "asyncio"], "nats-py"),
        nats_case("nats-py", [settings.python, script("python/nats_workers.py")]),
        our_case("Node", ["node", script("node/workers.mjs"), package], "nats.js"),
        nats_case("nats.js", ["node", script("node/nats_workers.mjs"), os.path.abspath(settings.nats_node)]),
    ]


def batch_cases(settings: argparse.Namespace, folder: str, count: int) -> List[Case]:
    def consume(server_program: str, yardstick: str, shards: List[str]) -> Callable[[], Figures]:
        def run() -> Figures:
            with tempfile.TemporaryDirectory(dir=folder) as own:
                server = servers.hstream(server_program, own)
                try:
                    return json.loads(output([yardstick, server.address, str(count), str(RECORD_BYTES), *shards]))
                finally:
                    server.stop()

        return run

    cases = []
    for title, shards in SHARDS.items():
        name = "batches, " + title
        earlier = name + ", baseline"
        cases.append(Case(name, consume(settings.server, settings.yardstick, shards), earlier))
        cases.append(Case(earlier, consume(settings.baseline_server, settings.baseline_yardstick, shards)))
    return cases


def select(cases: List[Case], parts: List[str]) -> List[Case]:
    """Returns the cases whose names have one of the parts, and their references."""
    chosen = [case for case in cases if any(part.lower() in case.name.lower() for part in parts)]
    names = {name for case in chosen for name in (case.name, case.reference)}
    return [case for case in cases if case.name in names]


def spread(values: List[float]) -> str:
    return "%.2f (%.2f to %.2f)" % (median(values), min(values), max(values))


def show(cases: List[Case], measurements: Measurements) -> None:
    def rates(name: str) -> List[float]:
        return [figures["consume"][0] for figures in measurements[name]]

    row = "%-34s%10s%9s%24s%9s%22s%22s"
    print("Medians of the rounds (lowest to highest). Each ratio is taken within a round.")
    ideal = "÷ %.0f/s" % IDEAL_RATE
    print(row % ("", "records/s", "CPU, µs", "÷ NATS or baseline", "job, ms", ideal, "÷ ideal of job time"))
    for case in cases:
        rounds, own = measurements[case.name], rates(case.name)
        cpu = median(figures["consume"][1] for figures in rounds)
        ratio = spread([rate / other for rate, other in zip(own, rates(case.reference))]) if case.reference else ""
        jobs = ("", "", "")
        if rounds[0].get("job_ms"):
            times = [figures["job_ms"] for figures in rounds]
            busy = [rate * job_ms / 1000 / HANDLERS for rate, job_ms in zip(own, times)]
            jobs = ("%.2f" % median(times), spread([rate / IDEAL_RATE for rate in own]), spread(busy))
        print((row % (case.name, "%.0f" % median(own), "%.2f" % cpu, ratio, *jobs)).rstrip())


def compare_queues(settings: argparse.Namespace, folder: str) -> Measurements:
    def run(step: str) -> Figures:
        with tempfile.TemporaryDirectory(dir=folder) as own:
            server = servers.hstream(settings.server, own)
            try:
                return json.loads(output([settings.python, program, step, server.address]))
            finally:
                server.stop()

    program = os.path.join(BENCHES, "python", "queues.py")
    measurements: Measurements = {}
    for name, (step, unit, reference) in QUEUE_ROWS.items():
        if any(part.lower() in name for part in settings.only):
            rounds = measurements[name] = [run(step) for _ in range(settings.rounds)]
            print("\n%-36s%-22s%30s" % (name, unit, spread([each["own"] for each in rounds])))
            print(
                "%-36s%-22s%30s" % ("", "÷ " + reference, spread([each["own"] / each["reference"] for each in rounds]))
            )
    return measurements


def compare(settings: argparse.Namespace, folder: str) -> Measurements:
    if bool(settings.baseline_server) != bool(settings.baseline_yardstick):
        raise SystemExit("compare: give both --baseline-server and --baseline-yardstick")
    count = settings.records or (QUICK_RECORDS if settings.quick else RECORDS)
    with ExitStack() as stack:

        def start(launch: Callable[[str, str], servers.Server], program: str) -> str:
            server = launch(program, tempfile.mkdtemp(dir=folder))
            stack.callback(server.stop)
            return server.address

        ours = Streams(settings.workers_rust, start(servers.hstream, settings.server))
        nats = Streams(settings.nats_workers, start(servers.nats, settings.nats))
        cases = job_cases(ours, nats, max(1, round(count * JOBS_PART))) + empty_cases(settings, ours, nats, count)
        if settings.baseline_server:
            cases += batch_cases(settings, folder, count * BATCHES_PART)
        cases = select(cases, settings.only)
        measurements: Measurements = {case.name: [] for case in cases}
        for round_index in range(settings.rounds):
            # Alternate the order, so that no case always follows the same one.
            for case in cases if round_index % 2 == 0 else reversed(cases):
                measurements[case.name].append(case.run())
    show(cases, measurements)
    return {**measurements, **scheduling.compare(settings, folder), **compare_queues(settings, folder)}
