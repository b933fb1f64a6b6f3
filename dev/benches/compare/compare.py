"""Appends and consumes the same records with HStreamDB and with other systems, each on a newly started server.

Every program fails unless all records come back unchanged. Rates are in records per second, and CPU is in microseconds
per record.
"""

import argparse
import importlib
import json
import os
import platform
import statistics
import subprocess
import sys
import tempfile
from contextlib import ExitStack, contextmanager
from typing import Any, Callable, Dict, Iterator, List, NamedTuple, Optional

import servers
from plot import draw

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.normpath(os.path.join(HERE, "..", "..", ".."))
CORE = "HStreamDB, Rust"
LIMITS = "limits of the machine"
#: The baseline shard count for `--shards`, and its number of records.
FEW_SHARDS = 10
MANY_KEYS = 1_000_000
SHARD_WORKS = ("append_buffered", "consume", "read")
#: Number of records for each size, in a full run and in a quick one. Other sizes use as many bytes as the largest.
RECORDS = {10: (2_000_000, 400_000), 100: (2_000_000, 400_000), 1024: (400_000, 100_000)}
#: The module of each flag that selects another comparison. Some of them need DuckDB, so they are imported on demand.
COMPARISONS = {
    "sql": "engines",
    "cluster": "clusters",
    "nexmark": "nexmark.comparison",
    "stored": "stored",
    "structured": "structured",
    "workers": "workers",
    "idempotency": "idempotency",
    "network": "network",
    "capture": "capture",
    "tables": "tables",
    "postgresql": "postgresql_port",
}


class Contender(NamedTuple):
    """A client program and its server. The program's last arguments are the record count and size."""

    name: str
    server: str
    command: Callable[[str], List[str]]
    #: The fraction of the records to use. Slow contenders would otherwise dominate the run time.
    part: float = 1


class Measurement(NamedTuple):
    """The results of one contender's rounds for one workload."""

    rate: List[float]
    cpu: List[float]


Measurements = Dict[str, Dict[str, Measurement]]


def contenders(settings: argparse.Namespace) -> List[Contender]:
    benches = os.path.join(ROOT, "dev", "benches")
    node = [os.path.join(benches, "node", "ours.mjs"), os.path.join(ROOT, "bindings-node", "dist", "index.js")]
    erlang = [os.path.join(benches, "erlang", "work.escript")]
    python = [os.path.join(benches, "python", "new_api.py")]
    published = [os.path.join(benches, "python", "published_api.py")]
    found = [
        Contender(CORE, "hstream", lambda url: [settings.yardstick, url]),
        Contender("HStreamDB, Python", "hstream", lambda url: [settings.python, *python, url.rpartition(":")[2]]),
        Contender("HStreamDB, Node", "hstream", lambda url: ["node", *node, url]),
        Contender("HStreamDB, Erlang", "hstream", lambda url: ["escript", *erlang, url]),
        Contender("Kafka, synced", "kafka synced", lambda address: [settings.peers, "kafka", address]),
        Contender("Kafka", "kafka", lambda address: [settings.peers, "kafka", address]),
        Contender("NATS JetStream, synced", "nats synced", lambda address: [settings.peers, "nats", address], 0.01),
        Contender("NATS JetStream", "nats", lambda address: [settings.peers, "nats", address], 0.2),
    ]
    if settings.published:
        command = [settings.published, *published]
        found.append(Contender("published Python client", "hstream", lambda url: [*command, url.rpartition(":")[2]]))
    if settings.kafka_node:
        kafka_node = ["node", os.path.join(benches, "node", "kafka.mjs"), settings.kafka_node]
        found.append(Contender("Kafka, Node", "kafka", lambda address: [*kafka_node, address], 0.1))
    if servers.has_redis():
        found.append(
            Contender("Redis Streams, synced", "redis synced", lambda url: [settings.peers, "redis", url], 0.2)
        )
        found.append(Contender("Redis Streams", "redis", lambda url: [settings.peers, "redis", url], 0.2))
    return [each for each in found if any(part.lower() in each.name.lower() for part in settings.only)]


def start(name: str, settings: argparse.Namespace, folder: str) -> servers.Server:
    os.mkdir(folder)
    kind, synced = name.split(" ")[0], name.endswith("synced")
    if kind == "hstream":
        return servers.hstream(settings.server, folder)
    if kind == "kafka":
        return servers.kafka(settings.kafka, folder, synced)[0]
    if kind == "nats":
        return servers.nats(settings.nats, folder, "always" if synced else None)
    return servers.redis(folder, synced)


def run(command: List[str], count: int, size: int) -> Dict[str, List[float]]:
    done = subprocess.run(
        [*command, str(count), str(size)], stdout=subprocess.PIPE, check=False, universal_newlines=True
    )
    if done.returncode != 0:
        raise SystemExit("compare: %s failed" % " ".join(command))
    found: Dict[str, List[float]] = json.loads(done.stdout)
    # Our programs measure both the bulk append and the append with one receipt per record.
    if "append_buffered" in found:
        found["append with receipts"] = found.pop("append", [])
        found["append"] = found.pop("append_buffered")
    return {name: measurement for name, measurement in found.items() if measurement}


def measure(size: int, running: Dict[str, servers.Server], settings: argparse.Namespace, folder: str) -> Measurements:
    """Runs the contenders in turn. Only one server is active at a time, so that they do not interfere."""
    most, few = RECORDS.get(size, (max(1, 200 << 20) // size, max(1, 100 << 20) // size))
    count = settings.records or (few if settings.quick else most)
    measurements: Measurements = {}
    taking_part = contenders(settings)
    # Warm-up, not measured: a newly started server is slower, especially on a JVM.
    for each in {each.server: each for each in taking_part}.values():
        run(each.command(running[each.server].address), round(count * each.part), size)
    for round_index in range(settings.rounds):
        # Alternate the order, so that no contender always follows the same one.
        for each in taking_part if round_index % 2 == 0 else reversed(taking_part):
            server = running[each.server]
            before = server.cpu()
            records = round(count * each.part)
            found = run(each.command(server.address), records, size)
            found["server"] = [0, (server.cpu() - before) * 1e6 / records]
            add(measurements, each.name, found)
        add(measurements, LIMITS, run([settings.peers, "limits", folder], count, size))
    return measurements


def add(measurements: Measurements, name: str, found: Dict[str, List[float]]) -> None:
    for work, (rate, cpu) in found.items():
        measurement = measurements.setdefault(name, {}).setdefault(work, Measurement([], []))
        measurement.rate.append(rate)
        measurement.cpu.append(cpu)


def show(size: int, measurements: Measurements) -> None:
    print(
        "\nRecords of %d bytes: thousands a second (lowest to highest); CPU of the client, and of the server for both"
        % size
    )
    print("%-26s%26s%26s%16s%9s" % ("", "append", "consume with acks", "client", "server"))
    for name, works in measurements.items():
        if "append" not in works:
            continue
        cells = ["%s %15s" % thousands(works[work]) for work in ("append", "consume")]
        cpu = " / ".join("%.2f" % statistics.median(works[work].cpu) for work in ("append", "consume"))
        server = "%.2f" % statistics.median(works["server"].cpu)
        print("%-26s%26s%26s%16s%9s" % (name, *cells, cpu, server))
    for name, works in measurements.items():
        if "read" in works:
            print("%-26s%26s" % (name + ", reading", "%s %15s" % thousands(works["read"])))
    for work, measurement in measurements[LIMITS].items():
        print("%-26s%26s" % (work.replace("_", " "), "%s %15s" % thousands(measurement)))
    for line in ratios(measurements):
        print(line)


def show_latency(size: int, running: Dict[str, servers.Server], settings: argparse.Namespace) -> None:
    """Measures latency on an idle machine. Every round is shown, because one slow sync sets the maximum."""
    if "hstream" not in running:
        return
    command = [settings.pacer, running["hstream"].address, str(settings.latency), "5", str(size)]
    print("%d records a second, milliseconds: median, 99 of 100" % settings.latency)
    for _ in range(settings.rounds):
        found = json.loads(subprocess.check_output(command).splitlines()[-1])
        cells = (*found["append"][:2], *found["delivery"][:2])
        print("  until stored %.1f, %.1f; until delivered %.1f, %.1f" % cells)


@contextmanager
def alone(settings: argparse.Namespace) -> Iterator[servers.Server]:
    """Starts an HStreamDB server with an empty store."""
    with tempfile.TemporaryDirectory(dir=os.path.join(ROOT, ".setup"), prefix="compare-") as folder:
        server = servers.hstream(settings.server, folder)
        try:
            yield server
        finally:
            server.stop()


def show_shards(size: int, settings: argparse.Namespace) -> None:
    """Compares few shards with many, using the same records with unique keys."""
    measurements: Measurements = {}
    for _ in range(settings.rounds):
        for shards in (FEW_SHARDS, settings.shards):
            with alone(settings) as server:
                arguments = [settings.yardstick, server.address, str(MANY_KEYS), str(size), str(shards)]
                add(measurements, "%d shards" % shards, json.loads(subprocess.check_output(arguments)))
    print("%d records with a key each, thousands a second: append, consume, read" % MANY_KEYS)
    for name, works in measurements.items():
        cells = ["%s %15s" % thousands(works[work]) for work in SHARD_WORKS]
        print("%-26s%26s%26s%26s" % (name, *cells))
    few, many = (measurements["%d shards" % shards] for shards in (FEW_SHARDS, settings.shards))
    parts = [statistics.median(many[work].rate) / statistics.median(few[work].rate) for work in SHARD_WORKS]
    print("%-26s%26.2f%26.2f%26.2f" % ("%d shards ÷ %d" % (settings.shards, FEW_SHARDS), *parts))


def show_idle(settings: argparse.Namespace) -> None:
    """Measures the server's resources for idle clients."""
    pipe = subprocess.PIPE
    with alone(settings) as server, subprocess.Popen(
        [settings.idler, server.address, str(settings.idle)], stdin=pipe, stdout=pipe, universal_newlines=True
    ) as clients:
        assert clients.stdin and clients.stdout
        before = 0
        for step in clients.stdout:
            held = server.memory()
            if before:
                print("memory of the server per %s: %.1f KiB" % (step.strip(), (held - before) / settings.idle / 1024))
            before = held
            clients.stdin.write("\n")
            clients.stdin.flush()
    if clients.returncode != 0:
        raise SystemExit("compare: the idle clients failed")


def thousands(measurement: Measurement) -> "tuple[str, str]":
    low, high = min(measurement.rate), max(measurement.rate)
    return "%.0f" % (statistics.median(measurement.rate) / 1000), "(%.0f to %.0f)" % (low / 1000, high / 1000)


def ratios(measurements: Measurements) -> List[str]:
    """Prints the speed-up over each other system, and each language's overhead over the core."""

    def median(name: str, work: str, what: str = "rate") -> Optional[float]:
        measurement = measurements.get(name, {}).get(work)
        return statistics.median(getattr(measurement, what)) if measurement else None

    lines = []
    for work in ("append", "consume"):
        core = median(CORE, work)
        others = [name for name in measurements if not name.startswith("HStreamDB") and median(name, work)]
        if core and others:
            parts = ["%.1f x %s" % (core / (median(name, work) or 1), name) for name in others]
            lines.append("%s: %s" % (work, ", ".join(parts)))
    limit = median(LIMITS, "write_and_sync")
    appended = median(CORE, "append")
    if limit and appended:
        lines.append("append: %.2f of writing and syncing the same bytes" % (appended / limit))
    for language in ("Python", "Node", "Erlang"):
        name = "HStreamDB, " + language
        both = [(work, median(name, work, "cpu"), median(CORE, work, "cpu")) for work in ("append", "consume")]
        reported = ["%s %.1f x" % (work, cpu / core) for work, cpu, core in both if cpu and core]
        if reported:
            lines.append("CPU of %s, as multiples of the core: %s" % (language, ", ".join(reported)))
    return lines


def plain(works: Dict[str, Measurement]) -> Dict[str, Dict[str, List[float]]]:
    return {work: measurement._asdict() for work, measurement in works.items()}


def machine() -> Dict[str, object]:
    with open("/proc/cpuinfo") as info:
        models = {line.partition(":")[2].strip() for line in info if line.startswith("model name")}
    return {"system": platform.platform(), "processor": ", ".join(sorted(models)), "processors": os.cpu_count()}


def save(path: Optional[str], name: str, measurements: Dict[Any, Any]) -> None:
    if path:
        with open(path, "w") as file:
            json.dump({"machine": machine(), name: measurements}, file, indent=1)


def main() -> None:
    parser = argparse.ArgumentParser(prog="make compare", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="fewer records, one round: under two minutes")
    parser.add_argument("--sizes", default="100,1024", help="bytes of a record (%(default)s)")
    parser.add_argument(
        "--records", type=int, help="of each size, or events of Nexmark (default: what takes some seconds)"
    )
    parser.add_argument("--rounds", type=int, help="(5; Nexmark and quick: 1; the other comparisons: 3)")
    parser.add_argument("--only", default="", help="contenders whose names have one of these parts: rust,kafka")
    parser.add_argument("--all", action="store_true", help="also the published Python client and Kafka's for Node")
    parser.add_argument("--latency", type=int, metavar="RATE", help="also what records take at this many a second")
    parser.add_argument("--shards", type=int, metavar="NUMBER", help="also a stream of so many shards beside one of 10")
    parser.add_argument("--idle", type=int, metavar="NUMBER", help="also the memory of so many idle consumers")
    parser.add_argument("--structured", action="store_true", help="objects beside JSON text and Kafka's clients")
    parser.add_argument("--workers", action="store_true", help="handlers beside pull consumers of NATS JetStream")
    parser.add_argument("--idempotency", action="store_true", help="idempotency keys beside NATS's Nats-Msg-Id")
    parser.add_argument("--network", action="store_true", help="slow and distant links beside Kafka")
    parser.add_argument("--baseline-server", metavar="PATH", help="with --workers: the server of an earlier build")
    parser.add_argument("--baseline-yardstick", metavar="PATH", help="with --workers: the yardstick of that build")
    parser.add_argument("--sql", action="store_true", help="SQL beside Flink, and nothing else")
    parser.add_argument("--nexmark", action="store_true", help="Nexmark beside Flink (not with --only hstream)")
    parser.add_argument("--queries", help="the queries of Nexmark: q0,q5 (default: all)")
    parser.add_argument("--stored", action="store_true", help="SELECT over stored records beside DuckDB")
    parser.add_argument("--postgresql", action="store_true", help="the PostgreSQL port beside PostgreSQL")
    parser.add_argument("--tables", action="store_true", help="a table and its views, and updates beside PostgreSQL")
    parser.add_argument("--capture", action="store_true", help="change capture beside pg_recvlogical and COPY")
    parser.add_argument(
        "--cluster", action="store_true", help="three copies beside three Kafka brokers, and nothing else"
    )
    parser.add_argument("--json", help="write all figures to this file")
    parser.add_argument("--plot", help="draw the medians to this SVG file")
    programs = (
        "server yardstick pacer idler python peers kafka kafka-node nats published sql-server flink structured-rust"
        " workers-rust nats-workers nats-node node-package network-rust link statements"
    )
    for program in programs.split():
        parser.add_argument("--" + program, default="", help=argparse.SUPPRESS)
    settings = parser.parse_args()
    comparison = next((name for name in COMPARISONS if getattr(settings, name)), None)
    settings.rounds = settings.rounds or (1 if settings.quick or settings.nexmark else 3 if comparison else 5)
    settings.only = settings.only.split(",")
    if comparison:
        module = importlib.import_module(COMPARISONS[comparison])
        with tempfile.TemporaryDirectory(dir=os.path.join(ROOT, ".setup"), prefix="compare-") as folder:
            results = module.compare(settings, folder)
        save(settings.json, comparison, results)
        if comparison == "network" and module.has_failures(results):
            raise SystemExit("compare: some runs failed")
        return
    found = {}
    # Use the repository's disk, because syncs are free on an in-memory file system.
    with tempfile.TemporaryDirectory(
        dir=os.path.join(ROOT, ".setup"), prefix="compare-"
    ) as folder, ExitStack() as stack:
        running: Dict[str, servers.Server] = {}
        for name in sorted({each.server for each in contenders(settings)}):
            running[name] = start(name, settings, os.path.join(folder, name.replace(" ", "-")))
            stack.callback(running[name].stop)
        for size in (int(size) for size in settings.sizes.split(",")):
            found[size] = measure(size, running, settings, folder)
            show(size, found[size])
            if settings.latency:
                show_latency(size, running, settings)
            if settings.shards:
                show_shards(size, settings)
            sys.stdout.flush()
        if settings.idle:
            show_idle(settings)
    bytes_of_records = {
        size: {name: plain(works) for name, works in measurements.items()} for size, measurements in found.items()
    }
    save(settings.json, "bytes", bytes_of_records)
    if settings.plot:
        with open(settings.plot, "w") as file:
            file.write(draw(found, CORE))


if __name__ == "__main__":
    main()
