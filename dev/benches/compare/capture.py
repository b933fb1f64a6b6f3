"""Measures PostgreSQL change capture beside COPY and pg_recvlogical, which write their output to a file.

Our time ends when the records are synced to disk. A run fails unless the stream has one record for each row and change.
"""

import argparse
import os
import re
import shutil
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import Any, Dict, Iterator, List, Tuple

import database
import servers
from engines import OURS
from migrations import Migrations
from rest import Rest, answered

ROWS, QUICK_ROWS = 2_000_000, 200_000
#: The large transaction has this many times as many rows.
LARGE_TRANSACTION = 5
TRANSACTION_ROWS = 100
LATENCY_SAMPLES = 200
TIMEOUT_SECONDS = 900
TABLE = """CREATE TABLE events (
    id bigint PRIMARY KEY, customer integer, status text, total numeric(12,2), created timestamptz, note text)"""
INSERT = """INSERT INTO events SELECT n, n % 100000, (ARRAY['new', 'paid', 'sent'])[n % 3 + 1], n % 99999 / 100.0,
    timestamptz '2026-01-01' + n * interval '1.5 s', md5(n::text) FROM generate_series({}, {}) AS n"""
#: Each transaction inserts 60 rows, updates 30 and deletes 10.
CHANGES = """DO $$ BEGIN FOR t IN 0 .. {transactions} - 1 LOOP
    {insert};
    UPDATE events SET status = 'closed', total = total + 1 WHERE id BETWEEN t * 40 + 1 AND t * 40 + 30;
    DELETE FROM events WHERE id BETWEEN t * 40 + 31 AND t * 40 + 40;
    COMMIT;
END LOOP; END $$"""


class Capture:
    """A server with a source of the table `events`."""

    def __init__(self, server: servers.Server, postgres: database.Database):
        self.server, self.postgres, self.rest = server, postgres, Rest(server)

    def create(self, options: str = "") -> None:
        self.rest.sql(
            """CREATE SOURCE CONNECTOR bench FROM postgresql WITH ("host" = '127.0.0.1', "port" = %d,
            "user" = 'postgres', "database" = 'postgres', "table" = 'events', "stream" = 'changes'%s)"""
            % (self.postgres.port, options)
        )

    def stored(self) -> int:
        # The server closes idle connections, for example while the peer is measured.
        self.rest.connection.close()
        metrics = answered(self.rest.connection, "GET", "/metrics", None, "text/plain").read().decode()
        counts = re.findall(r"^hstream_exporter_connector_delivered_in_records\S* (\S+)$", metrics, re.MULTILINE)
        return int(sum(map(float, counts)))

    def wait_for(self, records: int) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while self.stored() < records:
            if time.monotonic() > deadline:
                raise SystemExit("compare: the source is stuck: %s" % self.rest.call("GET", "/v1/connectors/bench"))
            time.sleep(0.05)

    def verify(self, records: int) -> None:
        (row,) = self.rest.sql("SELECT COUNT(*) AS n FROM changes")
        if row["n"] != records:
            raise SystemExit("compare: the stream has %d records instead of %d" % (row["n"], records))

    def peak_memory(self) -> int:
        """The largest resident memory that the running source has had, in bytes."""
        for children in Path("/proc/%d/task" % self.server.process.pid).glob("*/children"):
            for child in children.read_text().split():
                if "read" in Path("/proc", child, "cmdline").read_text().split("\0"):
                    return int(re.findall(r"VmHWM:\s+(\d+) kB", Path("/proc", child, "status").read_text())[0]) << 10
        raise SystemExit("compare: the source is not running")


@contextmanager
def capture(program: str, folder: str, postgres: database.Database) -> Iterator[Capture]:
    """Starts a new server, and creates the empty table."""
    postgres.query(TABLE)
    server = servers.hstream(program, folder, http_port="0")
    try:
        ours = Capture(server, postgres)
        yield ours
        ours.rest.sql("DROP CONNECTOR bench")
    finally:
        server.stop()
    shutil.rmtree(os.path.join(folder, "data"))
    postgres.query("DROP TABLE events; CHECKPOINT")


def seconds_of(command: List[str], output: str) -> float:
    """Runs a program that writes the file `output`."""
    started = time.perf_counter()
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    seconds = time.perf_counter() - started
    os.remove(output)
    return seconds


def snapshot_seconds(ours: Capture, rows: int, output: str) -> Tuple[float, float]:
    postgres = ours.postgres
    postgres.query(INSERT.format(1, rows) + "; VACUUM ANALYZE events; CHECKPOINT")
    theirs = seconds_of(postgres.client("psql", "-X", "-o", output, "-c", "COPY events TO STDOUT"), output)
    started = time.perf_counter()
    ours.create()
    ours.wait_for(rows)
    return time.perf_counter() - started, theirs


def changes_seconds(ours: Capture, rows: int, output: str) -> Tuple[float, float]:
    """Writes as many changes as the table has rows while the source is paused. Both then read the same WAL."""
    postgres = ours.postgres
    ours.rest.sql("PAUSE CONNECTOR bench")
    (publication,) = postgres.query("SELECT pubname FROM pg_publication")
    postgres.query("SELECT pg_create_logical_replication_slot('peer', 'pgoutput')")
    insert = INSERT.format("%d + t * 60 + 1" % rows, "%d + t * 60 + 60" % rows)
    postgres.query(CHANGES.format(transactions=rows // TRANSACTION_ROWS, insert=insert))
    (end,) = postgres.query("CHECKPOINT; SELECT pg_current_wal_lsn()")
    options = ["-o", "proto_version=1", "-o", "publication_names=" + publication, "--endpos", end, "-f", output]
    theirs = seconds_of(postgres.client("pg_recvlogical", "-d", "postgres", "-S", "peer", "--start", *options), output)
    before, started = ours.stored(), time.perf_counter()
    ours.rest.sql("RESUME CONNECTOR bench")
    ours.wait_for(before + rows)
    seconds = time.perf_counter() - started
    postgres.query("SELECT pg_drop_replication_slot('peer')")
    ours.verify(2 * rows)
    return seconds, theirs


def latencies(ours: Capture) -> List[float]:
    """Milliseconds from sending an INSERT until a read of a grouped view over the SQL table includes it."""
    ours.create()
    ours.rest.sql("CREATE TABLE events (id BIGINT PRIMARY KEY, status TEXT, total DECIMAL(12,2)) FROM changes")
    ours.rest.sql("CREATE VIEW totals AS SELECT status, COUNT(*) AS n, SUM(total) AS total FROM events GROUP BY status")
    milliseconds = []
    psql = ours.postgres.client("psql", "-Xq")
    with subprocess.Popen(psql, stdin=subprocess.PIPE, text=True) as session:
        assert session.stdin
        for number in range(1, LATENCY_SAMPLES + 1):
            time.sleep(0.05)
            started = time.perf_counter()
            print(INSERT.format(number, number) + ";", file=session.stdin, flush=True)
            while sum(row["n"] for row in ours.rest.sql("SELECT n FROM totals")) < number:
                if time.perf_counter() - started > TIMEOUT_SECONDS:
                    raise SystemExit("compare: the view does not follow the table")
                time.sleep(0.001)
            milliseconds.append((time.perf_counter() - started) * 1000)
    return sorted(milliseconds)


def memory_for_transaction(ours: Capture, rows: int) -> int:
    ours.postgres.query(INSERT.format(0, 0))
    ours.create()
    # The snapshot is over, so the transaction comes through the log.
    ours.wait_for(1)
    ours.postgres.query(INSERT.format(1, rows))
    ours.wait_for(1 + rows)
    ours.verify(1 + rows)
    return ours.peak_memory()


def migration_figures(ours: Capture, rows: int) -> Dict[str, float]:
    ours.postgres.query(INSERT.format(1, rows))
    ours.create(""", "purpose" = 'copy'""")
    ours.wait_for(rows)
    migrations = Migrations(ours.rest, ours.postgres, rows)
    return {**migrations.cheap(ours.stored), **migrations.deploy()}


def compare(settings: argparse.Namespace, folder: str) -> Dict[str, Any]:
    rows = settings.records or (QUICK_ROWS if settings.quick else ROWS)
    rows -= rows % TRANSACTION_ROWS
    output = os.path.join(folder, "output")
    seconds: Dict[str, List[Tuple[float, float]]] = {"COPY": [], "pg_recvlogical": []}
    with database.started("fsync=off", "max_wal_size=8GB", "shared_buffers=1GB", "autovacuum=off") as postgres:
        for _ in range(settings.rounds):
            with capture(settings.server, folder, postgres) as ours:
                seconds["COPY"].append(snapshot_seconds(ours, rows, output))
                seconds["pg_recvlogical"].append(changes_seconds(ours, rows, output))
        print("%g million rows and changes, thousands per second, medians" % (rows / 1e6))
        print("%-26s%12s%12s%8s" % ("", OURS, "peer", "ratio"))
        for work, (peer, rounds) in zip(("snapshot", "changes"), seconds.items()):
            own, other = (rows / median(each) / 1000 for each in zip(*rounds))
            print("%-26s%12.0f%12.0f%8.2f" % ("%s, %s" % (work, peer), own, other, own / other), flush=True)
        with capture(settings.server, folder, postgres) as ours:
            milliseconds = latencies(ours)
        latency = median(milliseconds), milliseconds[len(milliseconds) * 99 // 100]
        print("Commit to view, milliseconds: median %.1f, 99th percentile %.1f" % latency, flush=True)
        large = rows * LARGE_TRANSACTION
        with capture(settings.server, folder, postgres) as ours:
            memory = memory_for_transaction(ours, large)
        print(
            "Peak memory of the source for a transaction of %g million rows: %.1f MiB" % (large / 1e6, memory / 2**20)
        )
        with capture(settings.server, folder, postgres) as ours:
            figures = migration_figures(ours, rows // 2)
        print("Migrations of a copied table with %g million rows" % (rows / 2e6))
        for name, figure in figures.items():
            print("%-66s%10s" % (name, round(figure, 2)))
    return {"rows": rows, "seconds, ours and the peer's": seconds, "latency": latency, "memory": memory, **figures}
