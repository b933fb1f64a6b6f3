"""Measures slow and distant links beside Kafka on the same link, and a node's restart with a distant store.

A run fails if a record is lost, repeated or changed, or at its time limit. The other runs continue, and the table shows
the failures.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
import urllib.request
import uuid
from contextlib import ExitStack
from functools import partial
from statistics import median
from typing import Any, Callable, Dict, List, NamedTuple, Optional, Tuple

import servers
from links import LOOPBACK, Conditions, Link
from rest import Rest
from workers import Case, Figures, Measurements, select, spread

KAFKA_CLIENT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "python", "kafka_network.py")
SLOW = [Conditions(20, 2), Conditions(20, 20)]
DISTANT, NEAR, DISTANT_STORE = Conditions(80, 500), Conditions(1, 500), Conditions(20)
RECORD_BYTES, MANY_SHARDS = 1024, 16
#: A run has as many bytes as its link carries in this time.
LINK_SECONDS, QUICK_LINK_SECONDS = 8, 2
#: On the distant link, Kafka's consumer gets this fraction of the records. It would otherwise dominate the run time.
KAFKA_DISTANT_PART = 0.2
#: Singly appended records per second of LINK_SECONDS, and their size in core-client/benches/jobs/mod.rs.
SINGLES_PER_SECOND, SINGLE_BYTES = 60_000, 100
APPENDS_BEFORE_CRASH = 250
RESTART = "restart with a distant store"
#: Time limits of a measured step, and of filling or checking a stream.
TIMEOUT_SECONDS, SETUP_TIMEOUT_SECONDS = 90, 300


class RunFailed(Exception):
    pass


class Records(NamedTuple):
    count: int
    size: int = RECORD_BYTES
    #: With more than one, every record has its own key.
    shards: int = 1


def output(command: List[str], timeout: int) -> Figures:
    step = command[2 if KAFKA_CLIENT in command else 1]
    try:
        done = subprocess.run(command, capture_output=True, timeout=timeout, universal_newlines=True, check=False)
    except subprocess.TimeoutExpired:
        raise RunFailed("%s has not finished after %d s" % (step, timeout)) from None
    if done.returncode != 0:
        raise RunFailed("%s exited with %d: %s" % (step, done.returncode, " ".join(done.stderr.split())[-600:]))
    return json.loads(done.stdout or "{}")


def our_command(program: str, server: servers.Server, via: str, step: str, stream: str, records: Records) -> List[str]:
    """Without `via`, the client connects to the server directly."""
    address = server.address.rpartition("/")[2]
    shards = [str(records.shards)] if records.shards > 1 else []
    return [program, step, address, via or address, stream, str(records.count), str(records.size), *shards]


class System:
    """A server behind a link. Both start on their first use, and each stream for reading is filled once."""

    #: The step that checks an appended stream.
    check_step = ""

    def __init__(self, settings: argparse.Namespace, folder: str, stack: ExitStack):
        self.settings, self.folder, self.stack = settings, folder, stack
        self.running: Optional[Tuple[servers.Server, Link]] = None
        self.filled: Dict[Tuple[str, Records], str] = {}

    def start(self, link: Link, folder: str) -> servers.Server:
        raise NotImplementedError

    def command(self, step: str, stream: str, records: Records, is_measured: bool) -> List[str]:
        raise NotImplementedError

    def started(self) -> Tuple[servers.Server, Link]:
        if not self.running:
            link = Link(self.settings.link)
            self.stack.callback(link.stop)
            server = self.start(link, tempfile.mkdtemp(dir=self.folder))
            self.stack.callback(server.stop)
            link.point_at(server.address)
            self.running = server, link
            # Warm-up, not measured: a newly started server is slower, especially on a JVM.
            self.append(Records(self.settings.records or 50_000), LOOPBACK)
        return self.running

    def append(self, records: Records, conditions: Conditions) -> Figures:
        stream = "s" + uuid.uuid4().hex
        figures = self.measure("append", stream, records, conditions)
        output(self.command(self.check_step, stream, records, False), SETUP_TIMEOUT_SECONDS)
        return figures

    def receive(self, step: str, records: Records, conditions: Conditions, fill_step: str = "append") -> Figures:
        if (fill_step, records) not in self.filled:
            stream = "s" + uuid.uuid4().hex
            output(self.command(fill_step, stream, records, False), SETUP_TIMEOUT_SECONDS)
            self.filled[fill_step, records] = stream
        return self.measure(step, self.filled[fill_step, records], records, conditions)

    def measure(self, step: str, stream: str, records: Records, conditions: Conditions) -> Figures:
        _, link = self.started()
        before = link.set(conditions)
        try:
            rate, cpu = output(self.command(step, stream, records, True), TIMEOUT_SECONDS)[step]
        finally:
            after = link.set(LOOPBACK)
        carried = {way: after[way] - before[way] for way in after}
        payload = records.count * records.size
        # Detects a client that bypasses the link. Compression could reduce a row's base64 to three quarters.
        if carried["to_server" if step == "append" else "to_client"] < payload * 0.7:
            raise RunFailed("the link carried %s for a payload of %d bytes" % (carried, payload))
        return {
            "records_per_second": rate,
            "bytes_per_second": rate * records.size,
            "link_bytes_per_second": conditions.bytes_per_second,
            "seconds": records.count / rate,
            "cpu": cpu,
            "payload": payload,
            **carried,
        }


class Ours(System):
    check_step = "read"

    def start(self, link: Link, folder: str) -> servers.Server:
        return servers.hstream(self.settings.server, folder)

    def command(self, step: str, stream: str, records: Records, is_measured: bool) -> List[str]:
        server, link = self.started()
        if step == "append-singly":
            return [self.settings.workers_rust, step, server.address, stream, str(records.count)]
        via = link.address if is_measured else ""
        return our_command(self.settings.network_rust, server, via, step, stream, records)


class Kafka(System):
    check_step = "consume"

    def start(self, link: Link, folder: str) -> servers.Server:
        return servers.kafka(self.settings.kafka, folder, synced=False, advertised=link.address)[0]

    def command(self, step: str, stream: str, records: Records, is_measured: bool) -> List[str]:
        _, link = self.started()
        return [self.settings.python, KAFKA_CLIENT, step, link.address, stream, str(records.count), str(records.size)]


def wait_until_ready(node: servers.Server) -> None:
    url, deadline = "http://%s/readyz" % Rest(node).address, time.monotonic() + TIMEOUT_SECONDS
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    while True:
        try:
            without_proxy.open(url, timeout=TIMEOUT_SECONDS).close()
            return
        except OSError as error:
            if time.monotonic() > deadline:
                raise RunFailed("the node is not ready after %d s: %s" % (TIMEOUT_SECONDS, error)) from None
            time.sleep(0.02)


def restart(settings: argparse.Namespace, folder: str) -> Figures:
    """Kills a node after awaited appends, starts it with a delay to its store, and times the next append."""
    records = Records((settings.records or APPENDS_BEFORE_CRASH) + 1)
    with ExitStack() as stack:
        link = Link(settings.link)
        stack.callback(link.stop)
        nats = servers.nats(settings.nats, tempfile.mkdtemp(dir=folder))
        stack.callback(nats.stop)
        link.point_at(nats.address)

        def start() -> servers.Server:
            flags = ["--internal-port", "0", "--store", "nats://%s/compare" % link.address]
            try:
                node = servers.hstream(settings.server, tempfile.mkdtemp(dir=folder), "0", flags)
            except SystemExit as error:
                raise RunFailed(str(error)) from None
            stack.callback(node.stop)
            wait_until_ready(node)
            return node

        def run(node: servers.Server, step: str) -> None:
            output(our_command(settings.network_rust, node, "", step, "restarted", records), TIMEOUT_SECONDS)

        node = start()
        run(node, "append-all-but-last")
        node.stop()
        link.set(DISTANT_STORE)
        began = time.monotonic()
        node = start()
        ready = time.monotonic()
        run(node, "append-last")
        appended = time.monotonic()
        run(node, "read")
        return {"until_ready": ready - began, "until_appended": appended - ready}


def cases(settings: argparse.Namespace, folder: str, stack: ExitStack) -> List[Case]:
    ours, kafka = Ours(settings, folder, stack), Kafka(settings, folder, stack)
    seconds = QUICK_LINK_SECONDS if settings.quick else LINK_SECONDS
    found: List[Case] = []

    def add(name: str, run: Callable[[], Figures], of_kafka: Callable[[], Figures]) -> None:
        found.extend([Case(name, run, name + ", Kafka"), Case(name + ", Kafka", of_kafka)])

    for conditions in (*SLOW, DISTANT):
        link = "%d Mbit/s %d ms" % (conditions.megabits, conditions.round_trip_ms)
        records = Records(settings.records or conditions.bytes_per_second * seconds // RECORD_BYTES)
        fewer = Records(max(1, round(records.count * KAFKA_DISTANT_PART))) if conditions == DISTANT else records
        add("append " + link, partial(ours.append, records, conditions), partial(kafka.append, records, conditions))
        add(
            "consume " + link,
            partial(ours.receive, "consume", records, conditions),
            partial(kafka.receive, "consume", fewer, conditions),
        )
        if conditions in SLOW:
            sharded = records._replace(shards=MANY_SHARDS)
            found += [
                Case("append to %d shards %s" % (MANY_SHARDS, link), partial(ours.append, sharded, conditions)),
                Case("read " + link, partial(ours.receive, "read", records, conditions)),
                Case("select " + link, partial(ours.receive, "select", records, conditions, "append-rows")),
            ]
    singles = Records(settings.records or SINGLES_PER_SECOND * seconds, SINGLE_BYTES)
    near = "singles %d ms" % NEAR.round_trip_ms
    consume = partial(ours.receive, "consume", singles, fill_step="append-singly")
    return [
        *found,
        Case("singles %d ms" % DISTANT.round_trip_ms, partial(consume, DISTANT), near),
        Case(near, partial(consume, NEAR)),
        Case(RESTART, partial(restart, settings, folder)),
    ]


def attempt(case: Case) -> Figures:
    began = time.monotonic()
    try:
        figures = case.run()
    except RunFailed as error:
        figures = {"failure": str(error)}
    outcome = "FAILED" if "failure" in figures else "done"
    print("%s: %s after %.0f s" % (case.name, outcome, time.monotonic() - began), file=sys.stderr)
    return figures


def succeeded(rounds: List[Figures]) -> List[Figures]:
    return [figures for figures in rounds if "failure" not in figures]


def cells(case: Case, measurements: Measurements) -> Tuple[Any, ...]:
    rounds = succeeded(measurements[case.name])
    pairs = zip(measurements[case.name], measurements.get(case.reference, []))
    ratios = [
        own["bytes_per_second"] / other["bytes_per_second"] for own, other in pairs if len(succeeded([own, other])) == 2
    ]
    return (
        "%.1f" % median(figures["seconds"] for figures in rounds),
        "%.0f" % median(figures["records_per_second"] for figures in rounds),
        spread([figures["bytes_per_second"] / figures["link_bytes_per_second"] for figures in rounds]),
        "%.3f" % median((figures["to_server"] + figures["to_client"]) / figures["payload"] for figures in rounds),
        spread(ratios) if ratios else "",
    )


def show(chosen: List[Case], measurements: Measurements) -> None:
    row = "%-40s%8s%11s%22s%16s%24s"
    print("Medians of the rounds (lowest to highest). Each ratio is taken within a round.")
    print(row % ("", "seconds", "records/s", "payload ÷ link rate", "wire ÷ payload", "÷ Kafka, or ÷ 1 ms"))
    for case in chosen:
        rounds = succeeded(measurements[case.name])
        if not rounds:
            print(case.name)
        elif case.name == RESTART:
            ready, appended = (spread([each[step] for each in rounds]) for step in ("until_ready", "until_appended"))
            print("%s: ready after %s s, first append %s s later" % (case.name, ready, appended))
        else:
            print((row % (case.name, *cells(case, measurements))).rstrip())
        for number, figures in enumerate(measurements[case.name], 1):
            if "failure" in figures:
                print("  round %d FAILED: %s" % (number, figures["failure"]))


def has_failures(measurements: Measurements) -> bool:
    return any(succeeded(rounds) != rounds for rounds in measurements.values())


def compare(settings: argparse.Namespace, folder: str) -> Measurements:
    with ExitStack() as stack:
        chosen = select(cases(settings, folder, stack), settings.only)
        if not chosen:
            raise SystemExit("compare: no row has one of the parts of --only in its name")
        measurements: Measurements = {case.name: [] for case in chosen}
        for round_index in range(settings.rounds):
            # Alternate the order, so that no case always follows the same one.
            for case in chosen if round_index % 2 == 0 else reversed(chosen):
                measurements[case.name].append(attempt(case))
    show(chosen, measurements)
    return measurements
