"""Runs the statements in `answers/` in each mode of the server, and compares the answers with the recorded ones."""

from __future__ import annotations

import difflib
import json
import os
import re
from contextlib import contextmanager
from decimal import Decimal
from pathlib import Path
from typing import Any, Callable, Iterator

import psycopg
from server import Server, free_port, started

FOLDER = Path(__file__).parent / "answers"
#: The first mode is recorded in full, and the others where they differ from it.
MODES = ("default", "dialect 1", "strict", "port")
#: A file with this first line does not run in dialect 1.
NEEDS_DIALECT_2 = "-- Needs dialect 2."
#: Other statements return ids and times, which change with each run.
RETURNS_ROWS = re.compile(r"(SELECT|WITH|VALUES|SHOW CREATE)\b|.* RETURNING ", re.IGNORECASE)
#: The end of a query name that the server has chosen, or the id of a record.
GENERATED_ID = re.compile(r"(?<=_)[0-9a-f]{6}\b|\b\d{10,}-\d+-\d+")

#: The lines that record the rows, the warnings or the error of a statement.
Answer = list[str]


def files() -> list[Path]:
    return sorted(FOLDER.glob("*.txt"))


def lines_of(kind: str, text: str) -> Answer:
    first, *others = GENERATED_ID.sub("ID", text).splitlines()
    return [f"{kind}: {first}", *(f"| {line}".rstrip() for line in others)]


def as_over_rest(value: Any) -> Any:
    """Converts a value from the port, so that only real differences are recorded."""
    return json.loads(str(value)) if isinstance(value, Decimal) else str(value)


def row_line(row: dict[str, Any]) -> str:
    return json.dumps(row, ensure_ascii=False, default=as_over_rest)


def ask_over_rest(server: Server, mode: str, sql: str) -> Answer:
    body = {"sql": sql, "strict": True} if mode == "strict" else {"sql": sql}
    with server.exchange("POST", "/v1/sql", body) as response:
        content = json.load(response)
        warnings = [warning["message"] for warning in json.loads(response.getheader("hstream-warnings", "[]"))]
    if isinstance(content, dict):
        return lines_of(f"error {content.get('sqlstate', response.status)}", content["message"])
    if RETURNS_ROWS.match(sql):
        rows = [row_line(row) for row in content]
    else:
        rows = []
        warnings += [row["warning"] for row in content if "warning" in row and row["warning"] not in warnings]
    return rows + [line for warning in warnings for line in lines_of("warning", warning)]


def ask_on_port(session: psycopg.Connection[Any], sql: str) -> Answer:
    warnings: Answer = []

    def note(notice: psycopg.errors.Diagnostic) -> None:
        warnings.extend(lines_of("warning", notice.message_primary or ""))

    session.add_notice_handler(note)
    try:
        cursor = session.execute(sql.encode())
    except psycopg.Error as error:
        return lines_of(f"error {error.sqlstate}", error.diag.message_primary or str(error))
    finally:
        session.remove_notice_handler(note)
    if not RETURNS_ROWS.match(sql) or cursor.description is None:
        return warnings
    names = [column.name for column in cursor.description]
    return [row_line(dict(zip(names, values))) for values in cursor] + warnings


def run_command(server: Server, line: str) -> None:
    """Runs a step that SQL has no statement for."""
    command, *arguments = line.split(maxsplit=2)
    if command == "\\append":
        server.request(f"/v1/streams/{arguments[0]}/records", [{"data": json.loads(arguments[1])}])
    elif command == "\\trim":
        server.request(f"/v1/streams/{arguments[0]}/trim", {"before": "latest"})
    elif command == "\\delete":
        server.delete_stream(arguments[0])
    elif command == "\\subscribe":
        server.request("/v1/subscriptions", {"subscription_id": arguments[1], "stream_name": arguments[0]})
    elif command == "\\await":
        server.await_query(*arguments)
    else:
        raise RuntimeError(f"unknown command: {line}")


@contextmanager
def session_in(mode: str) -> Iterator[tuple[Server, Callable[[str], Answer]]]:
    if mode != "port":
        with started("--sql-dialect", "1" if mode == "dialect 1" else "2") as server:
            yield server, lambda sql: ask_over_rest(server, mode, sql)
        return
    port = free_port()
    with started("--postgres-port", str(port)) as server:
        with psycopg.connect(host="127.0.0.1", port=port, user="tester", autocommit=True) as session:
            yield server, lambda sql: ask_on_port(session, sql)


def answers_in(mode: str, steps: list[str]) -> list[Answer]:
    answers: list[Answer] = []
    with session_in(mode) as (server, ask):
        for step in steps:
            if step.startswith("\\"):
                run_command(server, step)
            is_statement = step != "" and not step.startswith(("--", "\\"))
            answers.append(ask(step) if is_statement else [])
    return answers


def recorded(step: str, modes: list[str], answers: list[Answer]) -> Iterator[str]:
    """Returns the lines for a step and its answer in each mode."""
    first, *others = answers
    yield step
    yield from (f"    {line}" for line in first)
    modes_by_answer: dict[tuple[str, ...], list[str]] = {}
    for mode, answer in zip(modes[1:], others):
        if answer != first:
            modes_by_answer.setdefault(tuple(answer), []).append(mode)
    for lines, differing in modes_by_answer.items():
        yield f"  in {', '.join(differing)}:"
        yield from (f"    {line}" for line in lines or ["(nothing)"])


def check(file: Path) -> str | None:
    expected = file.read_text().splitlines()
    steps = [line for line in expected if not line.startswith(" ")]
    modes = [mode for mode in MODES if mode != "dialect 1" or steps[0] != NEEDS_DIALECT_2]
    answers = [answers_in(mode, steps) for mode in modes]
    found = [line for step, *of_step in zip(steps, *answers) for line in recorded(step, modes, of_step)]
    if os.environ.get("HSTREAM_REWRITE_ANSWERS"):
        file.write_text("\n".join(found) + "\n")
        return None
    return "\n    ".join(difflib.unified_diff(expected, found, "recorded", "found", lineterm="")) or None
