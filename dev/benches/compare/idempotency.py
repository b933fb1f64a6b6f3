"""Measures appends that give each record its own idempotency key, beside NATS JetStream with `Nats-Msg-Id`."""

import argparse
import json
import statistics
import subprocess
import tempfile
from typing import Dict, List, Optional

import servers

RECORD_BYTES = 100
#: The number of records in a full run and in a quick one.
RECORDS = (2_000_000, 400_000)
#: The sync interval of each NATS server, and its fraction of the records.
NATS = {"NATS JetStream, synced": ("always", 0.01), "NATS JetStream": (None, 0.2)}
WITHOUT, WITH = "without keys", "with keys"


def run(server: servers.Server, command: List[str], count: int) -> Dict[str, float]:
    """Returns the rates of a program after a warm-up, and stops its server, so that no run inherits many keys."""
    try:
        for records in (max(1, count // 10), count):
            output = subprocess.check_output([*command, server.address, str(records), str(RECORD_BYTES)])
    finally:
        server.stop()
    return {work: figures[0] for work, figures in json.loads(output).items()}


def ours(settings: argparse.Namespace, folder: str, count: int, has_keys: bool) -> Dict[str, float]:
    command = [settings.yardstick, *(["--idempotency-keys"] if has_keys else [])]
    with tempfile.TemporaryDirectory(dir=folder) as own:
        rates = run(servers.hstream(settings.server, own), command, count)
    return {"HStreamDB, single appends": rates["append"], "HStreamDB, calls of 500": rates["append_buffered"]}


def nats(settings: argparse.Namespace, folder: str, count: int, has_keys: bool, sync: Optional[str]) -> float:
    command = [settings.peers, "nats-keys" if has_keys else "nats"]
    with tempfile.TemporaryDirectory(dir=folder) as own:
        return run(servers.nats(settings.nats, own, sync), command, count)["append"]


def compare(settings: argparse.Namespace, folder: str) -> Dict[str, Dict[str, List[float]]]:
    count = settings.records or RECORDS[settings.quick]
    rows: Dict[str, Dict[str, List[float]]] = {}
    for round_index in range(settings.rounds):
        for column in (WITHOUT, WITH) if round_index % 2 == 0 else (WITH, WITHOUT):
            rates = ours(settings, folder, count, column == WITH)
            for name, (sync, part) in NATS.items():
                rates[name] = nats(settings, folder, max(1, round(count * part)), column == WITH, sync)
            for name, rate in rates.items():
                rows.setdefault(name, {}).setdefault(column, []).append(rate)
    print("Appends of %d bytes from Rust: thousands a second, and the ratio within a round" % RECORD_BYTES)
    print("%-28s%14s%14s%8s" % ("", WITHOUT, WITH, "ratio"))
    for name, row in rows.items():
        ratios = [keyed / plain for keyed, plain in zip(row[WITH], row[WITHOUT])]
        cells = (statistics.median(row[WITHOUT]) / 1000, statistics.median(row[WITH]) / 1000, statistics.median(ratios))
        print("%-28s%14.1f%14.1f%8.2f (%.2f to %.2f)" % (name, *cells, min(ratios), max(ratios)))
    return rows
