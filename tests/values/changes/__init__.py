"""Reads the records of old models with new ones, and the reverse, from every writer with every reader."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import Any, Callable

import hstreamdb.sync

from .expected import READINGS, summaries
from .python import LIBRARIES, Program

HERE = Path(__file__).parent
COMMANDS: dict[str, list[Any]] = {
    "node": ["node", HERE / "node.mjs"],
    "erlang": ["escript", HERE / "erlang.escript"],
    "rust": [HERE.parents[2] / "target/debug/values-rust", "changes"],
}
PROGRAMS = [*LIBRARIES, *COMMANDS]


def run(url: str, program: str, readings: list[str]) -> list[str]:
    """Returns the lines of a program's output. Without readings, it writes."""
    if program in COMMANDS:
        command, environment = [*COMMANDS[program], *readings], {**os.environ, "HSTREAM_URL": url}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=600)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.splitlines()
    with hstreamdb.sync.connect(url) as client:
        python = Program(program, client)
        if not readings:
            python.write()
        return [line for reading in readings for line in python.read(reading)]


def check(url: str, program: str, readings: list[str]) -> None:
    lines = run(url, program, readings)
    for reading in readings:
        found = [line.partition(" ")[2] for line in lines if line.startswith(reading + " ")]
        expected = [summary for writer in PROGRAMS for summary in summaries(reading, writer, program)]
        assert found == expected, f"{reading}, written by {PROGRAMS}: {found}"


def check_sql(client: hstreamdb.sync.SyncClient) -> None:
    for statement in (
        "new_order WHERE currency = 'EUR' AND note IS NULL",
        "new_event WHERE type = 'Refunded' AND id = 3",
        "new_price WHERE CAST(amount AS DECIMAL) = 12.5 AND CAST(at AS TIMESTAMP) = TIMESTAMP '2026-02-01T04:30:00Z'",
    ):
        assert client.select("SELECT COUNT(*) AS n FROM " + statement).all() == [{"n": len(PROGRAMS)}], statement


def run_tests(test: Callable[..., None], url: str, client: hstreamdb.sync.SyncClient) -> None:
    for stream in {reading.partition(":")[0] for reading in READINGS}:
        client.create_stream(stream)
    for program in PROGRAMS:
        test(f"changes: {program} writes", check, url, program, [])
    for program in PROGRAMS:
        test(f"changes: {program} reads", check, url, program, list(READINGS))
    test("changes: sql reads", check_sql, client)
