"""Reads the records of old models with new ones, and the reverse, from every writer with every reader."""

from __future__ import annotations

import logging.handlers
import os
import re
import subprocess
from pathlib import Path
from typing import Any, Callable

import hstreamdb.sync

from .expected import CERTAIN, GUESSED, summaries
from .python import LIBRARIES, Program

HERE = Path(__file__).parent
COMMANDS: dict[str, list[Any]] = {
    "node": ["node", HERE / "node.mjs"],
    "erlang": ["escript", HERE / "erlang.escript"],
    "rust": [HERE.parents[2] / "target/debug/values-rust", "changes"],
}
PROGRAMS = [*LIBRARIES, *COMMANDS]
WARNING = re.compile("fits several|has fields that|names another class|another event type")


def run(url: str, program: str, readings: list[str]) -> list[str]:
    """Returns the lines of a program's output and log. Without readings, it writes."""
    if program in COMMANDS:
        command, environment = [*COMMANDS[program], *readings], {**os.environ, "HSTREAM_URL": url}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=600)
        assert done.returncode == 0, done.stdout + done.stderr
        return (done.stdout + done.stderr).splitlines()
    logger, log = logging.getLogger("hstreamdb"), logging.handlers.BufferingHandler(1000)
    logger.addHandler(log)
    try:
        with hstreamdb.sync.connect(url) as client:
            python = Program(program, client)
            if not readings:
                python.write()
            lines = [line for reading in readings for line in python.read(reading)]
        return lines + [record.getMessage() for record in log.buffer]
    finally:
        logger.removeHandler(log)


def check(url: str, program: str, readings: list[str], warnings: int) -> None:
    lines = run(url, program, readings)
    for reading in readings:
        found = [line.partition(" ")[2] for line in lines if line.startswith(reading + " ")]
        expected = [summary for writer in PROGRAMS for summary in summaries(reading, writer, program)]
        assert found == expected, f"{reading}, written by {PROGRAMS}: {found}"
    assert len(list(filter(WARNING.search, lines))) == warnings, lines


def check_sql(client: hstreamdb.sync.SyncClient) -> None:
    for statement in (
        "new_order WHERE currency = 'EUR' AND note IS NULL",
        "new_event WHERE type = 'Refunded' AND id = 3",
        "new_price WHERE CAST(amount AS DECIMAL) = 12.5 AND CAST(at AS TIMESTAMP) = TIMESTAMP '2026-02-01T04:30:00Z'",
    ):
        assert client.select("SELECT COUNT(*) AS n FROM " + statement).all() == [{"n": len(PROGRAMS)}], statement


def run_tests(test: Callable[..., None], url: str, client: hstreamdb.sync.SyncClient) -> None:
    for stream in {reading.partition(":")[0] for reading in (*CERTAIN, *GUESSED)}:
        client.create_stream(stream)
    for program in PROGRAMS:
        test(f"changes: {program} writes", check, url, program, [], 0)
    for program in PROGRAMS:
        test(f"changes: {program} reads", check, url, program, list(CERTAIN), 0)
        for reading in GUESSED:
            test(f"changes: {program} warns of {reading}", check, url, program, [reading], 1)
    test("changes: sql reads", check_sql, client)
