"""Runs each language's program, and checks what it has stored."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import traceback
from collections import defaultdict
from functools import cache
from pathlib import Path
from typing import Any, Callable

import changes
import documents
import hstreamdb.sync
from hstreamdb.testing import Server
from model import BUILD, Sample

HERE = Path(__file__).parent
CASES = json.loads((HERE.parent / "conformance/vectors/values.json").read_text(encoding="utf-8"))["cases"]
PROGRAMS = {
    "python": [sys.executable, "-B", HERE / "python.py"],
    "arrow": [sys.executable, "-B", HERE / "tables.py"],
    "node": ["node", HERE / "node.mjs"],
    "erlang": ["escript", HERE / "erlang.escript"],
    "rust": [HERE.parents[1] / "target/debug/values-rust"],
}
WRITERS = [*PROGRAMS, "sql"]


def mode(language: str, case: dict[str, Any]) -> str:
    if language in case.get("refused_by", []):
        return "refuse"
    return "read" if language in case.get("only_read_by", []) else "build"


def run(url: str, language: str, step: str) -> None:
    lines = "".join(f"{n}\ta_{case['type']}\t{case['text']}\t{mode(language, case)}\n" for n, case in enumerate(CASES))
    environment = {**os.environ, "HSTREAM_URL": url}
    subprocess.run([*PROGRAMS[language], step], input=lines.encode(), env=environment, check=True, timeout=600)


def write_sql(client: hstreamdb.sync.SyncClient) -> None:
    for n, case in enumerate(CASES):
        client.execute(f"INSERT INTO written (n, route, a_{case['type']}) VALUES ({n}, 'sql', {case['literal']})")


def relay_sql(client: hstreamdb.sync.SyncClient) -> None:
    """Finds each value of each writer by its literal."""
    for n, case in enumerate(CASES):
        found = client.select(f"SELECT n, route FROM written WHERE a_{case['type']} = {case['literal']}").all()
        expected = [(n, writer) for writer in WRITERS if mode(writer, case) == "build"]
        assert sorted((row["n"], row["route"]) for row in found) == sorted(expected), (case, found)


def without_optional_label(stored: Any) -> Any:
    """SQL labels every number."""
    if isinstance(stored, dict) and "$numberDouble" in stored:
        return float(stored["$numberDouble"])
    if isinstance(stored, dict) and abs(int(stored.get("$numberLong", 2**53))) < 2**53:
        return int(stored["$numberLong"])
    return stored


@cache
def by_route(client: hstreamdb.sync.SyncClient, stream: str) -> dict[str, list[Any]]:
    routes = defaultdict(list)
    for batch in client.stream_reader(stream, until="latest", codec=Sample):
        for record in batch:
            routes[record.json()["route"]].append(record)
    return routes


def check_stored(client: hstreamdb.sync.SyncClient, stream: str, route: str) -> None:
    """Checks that a route has each value once, in its stored form, and that a codec reads it."""
    writer, reader, way = [*route.split(), "", ""][:3]
    numbers = []
    for record in by_route(client, stream)[route]:
        fields = record.json()
        numbers.append(without_optional_label(fields["n"]))
        case = CASES[numbers[-1]]
        field = "a_" + case["type"]
        # Rust's plain record has the forms of `serde_json`, such as a string for a time.
        if (reader, way) != ("rust", "plain"):
            is_sql = route == "sql" or way == "insert"
            assert (without_optional_label(fields[field]) if is_sql else fields[field]) == case["stored"], fields
        if (reader, way, case["type"]) == ("rust", "plain", "bytes"):
            assert bytes(fields[field]) == BUILD[field](case["text"]), fields
        else:
            assert getattr(record.value(), field) == BUILD[field](case["text"]), fields
    is_passed = [mode(writer, case) == "build" and mode(reader, case) != "refuse" for case in CASES]
    assert sorted(numbers) == [n for n in range(len(CASES)) if is_passed[n]], numbers


def main() -> int:
    outcomes = []

    def test(name: str, check: Callable[..., None], *arguments: Any) -> None:
        try:
            check(*arguments)
            outcomes.append(True)
        except Exception:
            print(f"failed: {name}\n{traceback.format_exc()}", flush=True)
            outcomes.append(False)

    with Server() as server, hstreamdb.sync.connect(server.url) as client:
        client.create_stream("written")
        client.create_stream("relayed")
        test("sql writes", write_sql, client)
        for step in ("write", "relay"):
            for language in PROGRAMS:
                test(f"{language}: {step}", run, server.url, language, step)
        test("sql reads", relay_sql, client)
        for writer in WRITERS:
            test(writer, check_stored, client, "written", writer)
            for reader in PROGRAMS:
                for way in ("codec",) if reader == "arrow" else ("codec", "plain", "insert"):
                    route = f"{writer} {reader} {way}"
                    test(route, check_stored, client, "relayed", route)
        changes.run_tests(test, server.url, client)
        documents.run_tests(test, server, client)
    print(f"values: {outcomes.count(True)} passed, {outcomes.count(False)} failed")
    return outcomes.count(False)


if __name__ == "__main__":
    sys.exit(min(main(), 1))
