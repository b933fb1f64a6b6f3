"""Compares replicated clusters: three HStreamDB nodes on three NATS peers, and three Kafka brokers.

Both keep three replicas and alternate on the same records. All processes share one machine, so CPU use is shown next to
the rates.
"""

import argparse
import json
import os
import re
import subprocess
import time
from contextlib import ExitStack, contextmanager
from statistics import median
from typing import Any, Callable, Dict, Iterator, List, NamedTuple
from urllib.request import urlopen

import servers

COPIES = 3
OURS, KAFKA = "HStreamDB", "Kafka"
#: Number of records for each size, in a full run and in a quick one.
RECORDS = {100: (1_000_000, 200_000), 1024: (200_000, 50_000)}
#: Records per second and duration of the latency test.
RATE, SECONDS = 1_000, 5
#: Seconds of steady load before a server is killed, and total seconds.
STEADY, FAULT_SECONDS = 5, 30
FORMS = {True: "synced on a majority before a record is confirmed", False: "default settings for syncs"}

Measurements = Dict[str, Dict[str, List[List[float]]]]


class Cluster(NamedTuple):
    address: str
    #: The servers that clients connect to, and the peers of their store.
    nodes: List[servers.Server]
    peers: List[servers.Server]

    def environment(self) -> Dict[str, str]:
        """Lets the client programs report the servers' CPU use, too."""
        processes = [str(server.process.pid) for server in self.nodes + self.peers]
        return {**os.environ, "BENCH_SERVERS": ",".join(processes)}


@contextmanager
def start(name: str, settings: argparse.Namespace, folder: str, synced: bool) -> Iterator[Cluster]:
    os.mkdir(folder)
    with ExitStack() as stack:

        def kept(started: List[servers.Server]) -> List[servers.Server]:
            for server in started:
                stack.callback(server.stop)
            return started

        if name == KAFKA:
            brokers = kept(servers.kafka(settings.kafka, folder, synced, COPIES))
            yield Cluster(",".join(broker.address for broker in brokers), brokers, [])
        else:
            peers = kept(servers.nats_peers(settings.nats, folder, synced, COPIES))
            nodes = kept(servers.hstream_nodes(settings.server, folder, peers))
            addresses = [node.address.rpartition("/")[2] for node in nodes]
            yield Cluster("hstream://" + ",".join(addresses), nodes, peers)


def run(command: List[str], cluster: Cluster, *arguments: int) -> Dict[str, List[float]]:
    # Flush pending writes of earlier runs, so that they are not measured.
    os.sync()
    command = [*command, cluster.address, *map(str, arguments)]
    done = subprocess.run(command, stdout=subprocess.PIPE, env=cluster.environment(), universal_newlines=True)
    if done.returncode != 0:
        raise SystemExit("compare: %s failed" % " ".join(command))
    found: Dict[str, List[float]] = json.loads(done.stdout.splitlines()[-1])
    found["append"] = found.pop("append_buffered", found["append"])
    return found


def measure(
    commands: Dict[str, List[str]], clusters: Dict[str, Cluster], rounds: int, *arguments: int, warm_up: bool = False
) -> Measurements:
    """Measures the throughput of the clusters in alternating rounds."""
    measurements: Measurements = {name: {} for name in clusters}
    for round_index in range(-1 if warm_up else 0, rounds):
        for name in clusters if round_index % 2 == 0 else reversed(list(clusters)):
            for work, found in run(commands[name], clusters[name], *arguments).items():
                if round_index >= 0:
                    measurements[name].setdefault(work, []).append(found)
    return measurements


def show_rates(size: int, measurements: Measurements) -> None:
    print("Records of %d bytes: thousands a second (lowest to highest); CPU of client + servers, µs a record" % size)
    print("%-12s%26s%26s%18s%18s" % ("", "append", "consume with acks", "CPU of appending", "of consuming"))
    for name, works in measurements.items():
        cells = []
        for work in ("append", "consume"):
            rates = [found[0] / 1000 for found in works[work]]
            cells.append("%.0f %15s" % (median(rates), "(%.0f to %.0f)" % (min(rates), max(rates))))
        for work in ("append", "consume"):
            cells.append("%.2f + %.2f" % tuple(median(found[index] for found in works[work]) for index in (1, 2)))
        print("%-12s%26s%26s%18s%18s" % (name, *cells))


def show_latency(size: int, rate: int, measurements: Measurements) -> None:
    print("%d records of %d bytes a second, milliseconds: median, 99 of 100; of all rounds the median" % (rate, size))
    for name, works in measurements.items():
        cells = [median(found[index] for found in works[work]) for work in ("append", "delivery") for index in (0, 1)]
        print("%-12suntil stored %.1f, %.1f; until delivered %.1f, %.1f" % (name, *cells))


def serving(cluster: Cluster, address: str) -> servers.Server:
    """The node or broker that the records go through."""
    return next(node for node in cluster.nodes if node.address.endswith(address))


def leading(cluster: Cluster, _address: str) -> servers.Server:
    """The NATS peer that leads the stream with the records."""
    monitor = re.search(r"http monitor on (\S+)", cluster.peers[0].text())
    assert monitor
    with urlopen("http://%s/jsz?accounts=1&streams=1" % monitor.group(1)) as answer:
        accounts = json.load(answer)["account_details"]
    streams = [stream for account in accounts for stream in account["stream_detail"] if "_log_r3_" in stream["name"]]
    busiest = max(streams, key=lambda stream: stream["state"]["messages"])
    return cluster.peers[int(busiest["cluster"]["leader"].rpartition("-")[2]) - 1]


class Fault(NamedTuple):
    """A server that is killed under load."""

    name: str
    of: str
    victim: Callable[[Cluster, str], servers.Server]


FAULTS = [
    Fault("Kafka: the broker that leads", KAFKA, serving),
    Fault("HStreamDB: the node that serves", OURS, serving),
    Fault("HStreamDB: the NATS peer that leads", OURS, leading),
]


def pauses(fault: Fault, command: List[str], cluster: Cluster) -> List[float]:
    """Returns the seconds without a confirmed append, and without a delivered record."""
    arguments = [str(each) for each in (RATE, FAULT_SECONDS, 100)]
    with subprocess.Popen(
        [*command, cluster.address, *arguments], stdout=subprocess.PIPE, universal_newlines=True
    ) as client:
        assert client.stdout
        address = client.stdout.readline().strip()
        time.sleep(STEADY)
        fault.victim(cluster, address).process.kill()
        reported = client.stdout.read()
    if client.returncode != 0:
        raise SystemExit("compare: the clients have failed when a server was killed")
    found = json.loads(reported)
    return [found[work][2] / 1000 for work in ("append", "delivery")]


def show_faults(settings: argparse.Namespace, folder: str, commands: Dict[str, List[str]]) -> Dict[str, Any]:
    """Measures each fault on a new cluster, because a killed server changes the cluster."""
    print("\nA server is killed, seconds without a confirmed append; without a delivered record (lowest to highest)")
    measurements: Dict[str, List[List[float]]] = {fault.name: [] for fault in FAULTS if fault.of in commands}
    for round_index in range(settings.rounds):
        for index, fault in enumerate(FAULTS):
            if fault.name in measurements:
                own = os.path.join(folder, "fault-%d-%d" % (round_index, index))
                with start(fault.of, settings, own, synced=True) as cluster:
                    measurements[fault.name].append(pauses(fault, commands[fault.of], cluster))
    for name, found in measurements.items():
        cells = ["%.1f (%.1f to %.1f)" % (median(each), min(each), max(each)) for each in zip(*found)]
        print("%-38s%22s%22s" % (name, *cells))
    return measurements


def compare(settings: argparse.Namespace, folder: str) -> Dict[str, Any]:
    """Runs all cluster benchmarks."""
    names = [name for name in (OURS, KAFKA) if any(part.lower() in name.lower() for part in settings.only)]
    working = {OURS: [settings.yardstick], KAFKA: [settings.peers, "kafka"]}
    pacing = {OURS: [settings.pacer], KAFKA: [settings.peers, "kafka-latency"]}
    found: Dict[str, Any] = {}
    for synced, form in FORMS.items():
        print("\nThree copies, %s" % form)
        with ExitStack() as stack:
            clusters = {}
            for name in names:
                own = os.path.join(folder, "%s-%s" % (name, "synced" if synced else "default"))
                clusters[name] = stack.enter_context(start(name, settings, own, synced))
            for size in map(int, settings.sizes.split(",")):
                full, quick = RECORDS.get(size, RECORDS[1024])
                count = settings.records or (quick if settings.quick else full)
                rates = measure(working, clusters, settings.rounds, count, size, warm_up=True)
                show_rates(size, rates)
                rate = settings.latency or RATE
                latencies = measure(pacing, clusters, settings.rounds, rate, SECONDS, size)
                show_latency(size, rate, latencies)
                found["%d bytes, %s" % (size, form)] = {"rates": rates, "latencies": latencies}
    found["faults"] = show_faults(settings, folder, {name: pacing[name] for name in names})
    return found
