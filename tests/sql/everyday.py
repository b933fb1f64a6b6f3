"""Checks the statements in statements/ against DuckDB. README.md describes the file format."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Callable, Iterator

from reference import Reference
from server import Answer, Refused, Server

FOLDER = Path(__file__).parent
DIFFERENCES = FOLDER.parent.parent / "docs/reference/sql/differences.md"

#: How the statements of each file run.
FILES: dict[str, Callable[[Server, str], Answer]] = {
    "constants": Server.read,
    "expressions": Server.through_stream,
    "filters": Server.through_stream,
    "aggregates": Server.through_view,
    "windows": Server.through_view,
    "view-reads": Server.read,
    "relational": Server.read,
    "relational-streams": Server.through_stream,
    "relational-views": Server.through_view,
}


@dataclass
class Case:
    file: str
    line: int
    sql: str
    duckdb: str | None = None
    refused: str | None = None
    differs: str | None = None
    ours: str | None = None
    listed: str | None = None

    @property
    def name(self) -> str:
        return f"{self.file}.sql:{self.line}: {self.sql}"

    @property
    def works_unchanged(self) -> bool:
        return self.refused is None and self.differs is None

    @property
    def also_runs_stored(self) -> bool:
        """Whether this is a continuous query, which must have the same result over the stored records."""
        return self.refused is None and FILES[self.file] is not Server.read


def cases() -> Iterator[Case]:
    for file in FILES:
        notes: dict[str, str] = {}
        lines = (FOLDER / "statements" / f"{file}.sql").read_text(encoding="utf-8").splitlines()
        for number, line in enumerate(lines, 1):
            note = re.fullmatch(r"-- ([a-z]+): (.+)", line)
            if note:
                notes[note[1]] = note[2]
            elif line and not line.startswith("--"):
                yield Case(file, number, line.rstrip(";"), **notes)
                notes = {}


def load_tables(server: Server, reference: Reference) -> None:
    tables = FOLDER / "tables"
    reference.execute((tables / "columns.sql").read_text())
    for path in sorted(tables.glob("*.ndjson")):
        rows = [json.loads(line) for line in path.read_text(encoding="utf-8").splitlines()]
        server.load(path.stem, rows)
        reference.load(path.stem, rows)
    for view in re.findall(r"^(CREATE VIEW .*);", (tables / "views.sql").read_text(), re.MULTILINE):
        server.execute(view)
        reference.execute(view)


def is_listed(entry: str | None) -> bool:
    """Whether a table row of the page of differences starts with this cell."""
    return f"\n| {entry} |" in DIFFERENCES.read_text(encoding="utf-8")


def read_stored(server: Server, select: str) -> Answer:
    return server.read(select.removesuffix(" EMIT CHANGES"))


def outside_parentheses(sql: str) -> str:
    shorter = re.sub(r"\([^()]*\)", "", sql)
    return sql if shorter == sql else outside_parentheses(shorter)


def check(case: Case, run: Callable[[Server, str], Answer], server: Server, reference: Reference) -> str | None:
    """Returns the problem with a case, if it has one."""
    expected = reference.query(case.duckdb or case.sql)
    if not case.works_unchanged and not is_listed(case.differs or case.listed):
        return f"{DIFFERENCES.name} has no row for {case.differs or case.listed!r}"
    try:
        answer = run(server, case.sql)
    except Refused as refusal:
        # The message quotes the statement below its first line, and the quotation must not count.
        reason = str(refusal).splitlines()[0]
        return None if case.refused is not None and case.refused in reason else f"refused: {reason}"
    if case.refused is not None:
        return "the server no longer refuses this statement"
    ordered = "ORDER BY" in outside_parentheses(case.sql)
    mismatch = expected.mismatch(answer.rows, ordered)
    if case.differs is None:
        return "; ".join(filter(None, [mismatch, *answer.failures])) or None
    if mismatch is None:
        return "the result no longer differs from DuckDB's"
    if case.ours is None:
        return "a difference needs the note `ours`"
    return reference.query(case.ours).mismatch(answer.rows, ordered)


def share() -> str:
    counted = list(cases())
    unchanged = sum(case.works_unchanged for case in counted)
    refused = sum(case.refused is not None for case in counted)
    return (
        f"Of {len(counted)} everyday statements, {unchanged} ({100 * unchanged / len(counted):.1f} %) work unchanged, "
        f"{len(counted) - unchanged - refused} give a different result and {refused} are refused."
    )


def check_documented_share() -> str | None:
    return None if share() in DIFFERENCES.read_text(encoding="utf-8") else f"{DIFFERENCES.name} must say: {share()}"
