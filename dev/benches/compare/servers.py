"""Starts the benchmark's servers, each on free loopback ports and in its own folder, and kills them at the end."""

import os
import re
import shutil
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Callable, Dict, List, Optional, Pattern

START_SECONDS = 180
PEER_CONFIG = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../../deploy/jetstream/nats.conf")


class Server:
    """A running server. Clients connect to `address`."""

    def __init__(
        self, command: List[str], folder: str, ready: Pattern[str], environment: Optional[Dict[str, str]] = None
    ):
        self.command = command[0]
        self.log = os.path.join(folder, "log")
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env={**os.environ, **(environment or {})})
        self.address = ""
        try:
            self.wait(ready)
        except BaseException:
            self.stop()
            raise

    def wait(self, ready: Pattern[str]) -> None:
        deadline = time.monotonic() + START_SECONDS
        while not ready.search(self.text()):
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise SystemExit("%s did not start:\n%s" % (self.command, self.text()[-4000:]))
            time.sleep(0.05)

    def text(self) -> str:
        with open(self.log, encoding="utf-8", errors="replace") as log:
            return log.read()

    def cpu(self) -> float:
        """Seconds of CPU that the server has used."""
        return cpu_of(self.process.pid)

    def memory(self) -> int:
        """The server's resident memory in bytes."""
        with open("/proc/%d/status" % self.process.pid) as status:
            found = re.search(r"VmRSS:\s+(\d+) kB", status.read())
        assert found
        return int(found.group(1)) << 10

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()


def cpu_of(process: int) -> float:
    return cpu_in("/proc/%d/stat" % process)


def cpu_in(stat_path: str) -> float:
    """Reads the seconds of CPU from the `stat` file of a process or a thread."""
    with open(stat_path) as stat:
        ticks = stat.read().rpartition(")")[2].split()[11:13]
    return sum(int(each) for each in ticks) / os.sysconf("SC_CLK_TCK")


def free_port() -> int:
    with socket.socket() as chosen:
        chosen.bind(("127.0.0.1", 0))
        return int(chosen.getsockname()[1])


def hstream(program: str, folder: str, http_port: str = "none", cluster_flags: Optional[List[str]] = None) -> Server:
    """Starts a node. `cluster_flags` holds the flags for the store and the other nodes, if any."""
    flags = ["--bind-address", "127.0.0.1", "--port", "0", "--http-port", http_port]
    cluster_flags = cluster_flags or ["--internal-port", "0", "--data-dir", os.path.join(folder, "data")]
    server = Server([program, *flags, *cluster_flags], folder, re.compile("Cluster is ready!"))
    found = re.search(r"Server is started on port (\d+)", server.text())
    assert found, server.text()
    server.address = "hstream://127.0.0.1:" + found.group(1)
    return server


def hstream_nodes(program: str, folder: str, peers: List[Server], http_port: str = "none") -> List[Server]:
    """Starts one node per NATS peer, with the peers as their store."""
    ports = [free_port() for _ in peers]
    seeds = ",".join("127.0.0.1:%d" % port for port in ports)
    store = "nats://%s/compare" % ",".join(peer.address for peer in peers)
    common = ["--seed-nodes", seeds, "--auto-init", "--store", store]

    def start(number: int) -> Server:
        own = os.path.join(folder, "node-%d" % number)
        os.mkdir(own)
        cluster_flags = ["--server-id", str(number), "--internal-port", str(ports[number - 1]), *common]
        return hstream(program, own, http_port, cluster_flags)

    return together(start, len(peers))


def nats(program: str, folder: str, sync: Optional[str] = None) -> Server:
    port = free_port()
    config = os.path.join(folder, "nats.conf")
    with open(config, "w") as file:
        interval = "sync_interval: %s" % sync if sync else ""
        file.write('listen: "127.0.0.1:%d"\njetstream { store_dir: "%s"\n%s }\n' % (port, folder, interval))
        # As in PEER_CONFIG. A node refuses a store with the default limit.
        file.write("max_payload: 8MB\n")
    server = Server([program, "-c", config], folder, re.compile("Server is ready"))
    server.address = "127.0.0.1:%d" % port
    return server


def nats_peers(program: str, folder: str, synced: bool, count: int) -> List[Server]:
    """Starts peers with the configuration of deploy/jetstream/, optionally with NATS's default sync interval."""
    with open(PEER_CONFIG) as file:
        text = file.read()
    config = os.path.join(folder, "nats.conf")
    with open(config, "w") as file:
        file.write(text if synced else text.replace("sync_interval: always", ""))
    ports = [free_port() for _ in range(2 * count)]
    routes = ["nats://127.0.0.1:%d" % port for port in ports[count:]]

    def start(number: int) -> Server:
        port, own = ports[number - 1], os.path.join(folder, "nats-%d" % number)
        os.mkdir(own)
        environment = {
            "NATS_NAME": "nats-%d" % number,
            "NATS_HOST": "127.0.0.1",
            "NATS_PORT": str(port),
            "NATS_MONITOR_PORT": "127.0.0.1:%d" % free_port(),
            "NATS_ROUTE_PORT": str(ports[count + number - 1]),
            "NATS_ROUTES": "[%s]" % ", ".join(routes),
            "NATS_DATA": '"%s"' % own,
        }
        server = Server([program, "-c", config], own, re.compile("Server is ready"), environment)
        server.address = "127.0.0.1:%d" % port
        return server

    return together(start, count)


def kafka(libraries: str, folder: str, synced: bool, brokers: int = 1, advertised: str = "") -> List[Server]:
    """Starts brokers that are also controllers. With `synced`, every append is synced before its ack.

    `advertised` is the address of a proxy in front of a single broker.
    """
    ports = [free_port() for _ in range(2 * brokers)]
    settings = {
        "process.roles": "broker,controller",
        "controller.quorum.voters": ",".join("%d@127.0.0.1:%d" % each for each in enumerate(ports[brokers:], 1)),
        "controller.listener.names": "CONTROLLER",
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        # One replica on each broker. A record is rejected unless a majority is in sync.
        "default.replication.factor": brokers,
        "min.insync.replicas": brokers // 2 + 1,
        "offsets.topic.replication.factor": brokers,
        "offsets.topic.num.partitions": 1,
        # Otherwise a group waits for three seconds for more consumers.
        "group.initial.rebalance.delay.ms": 0,
    }
    if synced:
        settings["log.flush.interval.messages"] = 1
    if advertised:
        settings["advertised.listeners"] = "PLAINTEXT://" + advertised
    java = ["java", "-Xmx1g", "-cp", os.path.join(libraries, "*")]
    identity = ["-t", "4L6g3nShT-eMCtK--X86sw"]

    def start(number: int) -> Server:
        port, own = ports[number - 1], os.path.join(folder, "broker-%d" % number)
        listeners = "PLAINTEXT://127.0.0.1:%d,CONTROLLER://127.0.0.1:%d" % (port, ports[brokers + number - 1])
        of_broker = {"node.id": number, "listeners": listeners, "log.dirs": os.path.join(own, "data")}
        os.mkdir(own)
        config = os.path.join(own, "server.properties")
        with open(config, "w") as file:
            file.writelines("%s=%s\n" % setting for setting in {**settings, **of_broker}.items())
        subprocess.run(
            [*java, "kafka.tools.StorageTool", "format", *identity, "-c", config],
            check=True,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        server = Server([*java, "kafka.Kafka", config], own, re.compile("Kafka Server started"))
        server.address = "127.0.0.1:%d" % port
        return server

    return together(start, brokers)


def together(start: Callable[[int], Server], count: int) -> List[Server]:
    """Starts servers 1 to `count` concurrently, because they wait for each other."""
    with ThreadPoolExecutor(count) as threads:
        starting = [threads.submit(start, number) for number in range(1, count + 1)]
    if any(each.exception() for each in starting):
        for each in starting:
            if not each.exception():
                each.result().stop()
    return [each.result() for each in starting]


def redis(folder: str, synced: bool) -> Server:
    port = free_port()
    append_only = ["--appendonly", "yes", "--appendfsync", "always" if synced else "everysec"]
    flags = ["--port", str(port), "--bind", "127.0.0.1", "--dir", folder, "--save", "", *append_only]
    server = Server(["redis-server", *flags], folder, re.compile("Ready to accept connections"))
    server.address = "redis://127.0.0.1:%d" % port
    return server


def has_redis() -> bool:
    return shutil.which("redis-server") is not None
