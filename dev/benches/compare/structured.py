"""Measures structured records in every language, beside JSON text as bytes and beside Kafka's clients.

Each language's codecs are compared with their library's own JSON functions and raw records.

Each program prints the rate and the client's CPU time of its workloads, and fails unless all records come back.
"""

import argparse
import json
import os
import re
import subprocess
from contextlib import ExitStack
from statistics import median
from typing import Dict, List, NamedTuple

import servers

BENCHES = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
RECORDS, QUICK_RECORDS = 500_000, 100_000
OURS, KAFKA = "HStreamDB", "Kafka"
WORKS = {
    "append": "append in calls of 500",
    "append_single": "single appends, 1,000 keys",
    "append_no_reply": "the same without receipts",
    "read": "read with acks",
}

#: The library behind the workloads `codec_*` and `library_*`. Those of other libraries are `codec_NAME_*` and so on.
USUAL_CODECS = {"Rust": "serde", "Python": "pydantic", "Node": "zod", "Erlang": "schema"}
#: The target for the CPU time of a codec's round trip, relative to that of its library.
CODEC_TARGET = 1.2

#: For each program and workload, the records per second and the CPU microseconds per record of each round.
Measurements = Dict[str, Dict[str, List[List[float]]]]


class Program(NamedTuple):
    system: str
    language: str
    command: List[str]
    #: The fraction of the records to use. Slow programs would otherwise dominate the run time.
    part: float = 1

    @property
    def name(self) -> str:
        return "%s, %s" % (self.system, self.language)


def programs(settings: argparse.Namespace) -> List[Program]:
    def script(path: str) -> str:
        return os.path.normpath(os.path.join(BENCHES, path))

    client = script("../../bindings-node/dist/index.js")
    found = [
        Program(OURS, "Rust", [settings.structured_rust], 4),
        Program(OURS, "Python", [settings.python, script("python/structured.py")]),
        Program(OURS, "Node", ["node", script("node/structured.mjs"), client]),
        Program(OURS, "Erlang", ["escript", script("erlang/structured.escript")]),
        Program(KAFKA, "Python", [settings.python, script("python/kafka_structured.py")]),
        Program(KAFKA, "Node", ["node", script("node/kafka_structured.mjs"), settings.kafka_node], 0.2),
    ]
    return [each for each in found if any(part.lower() in each.name.lower() for part in settings.only)]


def run(program: Program, address: str, count: int) -> Dict[str, List[float]]:
    command = [*program.command, address, str(round(count * program.part))]
    done = subprocess.run(command, stdout=subprocess.PIPE, check=False)
    if done.returncode != 0:
        raise SystemExit("compare: %s failed" % " ".join(command))
    found: Dict[str, List[float]] = json.loads(done.stdout)
    return found


def show(measurements: Measurements) -> None:
    def rate(name: str, work: str) -> float:
        return median(figures[0] for figures in measurements[name][work])

    def cpu(name: str, work: str) -> float:
        return median(figures[1] for figures in measurements[name][work])

    for work, title in WORKS.items():
        measured = {name: works for name, works in measurements.items() if work in works}
        if not measured:
            continue
        print("\n%-28s%12s%12s%22s%18s" % (title, "thousands/s", "CPU, µs", "CPU ÷ JSON as bytes", "rate ÷ Kafka"))
        for name, works in measured.items():
            peer = name.replace(OURS, KAFKA)
            text = "%.2f" % (cpu(name, work) / cpu(name, "json_" + work)) if "json_" + work in works else ""
            kafka = "%.1f" % (rate(name, work) / rate(peer, work)) if peer != name and peer in measured else ""
            print("%-28s%12.0f%12.2f%22s%18s" % (name, rate(name, work) / 1000, cpu(name, work), text, kafka))
    show_codecs(measurements)


def show_codecs(measurements: Measurements) -> None:
    rows = []
    for name, works in measurements.items():
        language = name.rpartition(" ")[2]
        for match in filter(None, map(re.compile(r"codec(_\w+)?_append").fullmatch, works)):
            suffix = match.group(1) or ""
            cpu = [
                median(figures[1] for figures in works["%s%s_%s" % (way, suffix, work)])
                for way in ("codec", "library")
                for work in ("append", "read")
            ]
            # CPU time is counted in ticks, so a very short run can have none.
            ratio = sum(cpu[:2]) / sum(cpu[2:]) if sum(cpu[2:]) else float("nan")
            title = "%s, %s" % (language, suffix[1:] or USUAL_CODECS[language])
            note = "  above the target of %.1f" % CODEC_TARGET if ratio > CODEC_TARGET else ""
            rows.append("%-28s%14.2f%14.2f%16.2f%14.2f%18.2f%s" % (title, *cpu, ratio, note))
    if rows:
        columns = ("codec append", "codec read", "library append", "library read", "codec ÷ library")
        print("\n%-28s%14s%14s%16s%14s%18s" % ("codecs: CPU, µs", *columns), *rows, sep="\n")


def compare(settings: argparse.Namespace, folder: str) -> Measurements:
    count = settings.records or (QUICK_RECORDS if settings.quick else RECORDS)
    taking_part = programs(settings)
    measurements: Measurements = {program.name: {} for program in taking_part}
    with ExitStack() as stack:
        addresses = {}
        for system in sorted({program.system for program in taking_part}):
            own = os.path.join(folder, system)
            os.mkdir(own)
            if system == OURS:
                server = servers.hstream(settings.server, own)
            else:
                server = servers.kafka(settings.kafka, own, synced=False)[0]
            stack.callback(server.stop)
            addresses[system] = server.address
        for round_index in range(settings.rounds):
            # Alternate the order, so that no program always follows the same one.
            for program in taking_part if round_index % 2 == 0 else reversed(taking_part):
                for work, figures in run(program, addresses[program.system], count).items():
                    measurements[program.name].setdefault(work, []).append(figures)
    show(measurements)
    return measurements
