"""Runs the `sql` blocks of the reference, except those under "Example", which tests/guides runs."""

from __future__ import annotations

import re
from pathlib import Path

from server import ROOT, Refused, Row, Server, poll, started

#: 2026-01-05 10:00:00 UTC
AT = 1_767_607_200_000

#: The streams that the examples read, each with a record that has the fields that they use.
STREAMS: dict[str, Row] = {
    "buses": {"route": "M41", "seconds_late": 30},
    "cars": {"id": 8},
    "clicks": {"page": "/"},
    "lines": {"line": "U2", "operator": "BVG"},
    "orders": {
        "id": 1,
        "at": AT,
        "amount": "9.50",
        "country": "DE",
        "customer": {"email": "Ann@example.org"},
        "items": [{"sku": "tea"}],
        "placed_at": "2026-01-05 10:00:00",
        "status": "new",
        "tags": ["gift"],
    },
    "payments": {"order_id": 1, "amount": 9.5},
    "rides": {"id": 1, "at": AT, "line": "U2", "stop": "Zoo", "car": 7, "delay": 700},
    "shipments": {"order_id": 1, "at": AT + 1000},
    "visits": {"page": "/"},
    "wrong": {},
}

#: What a page uses from another page.
PREPARATIONS = {"subqueries.md": ["CREATE VIEW worst AS SELECT line, MAX(delay) AS top FROM rides GROUP BY line"]}


def statements(page: Path) -> list[str]:
    text = re.sub(r"^## Example$.*?(?=^## |\Z)", "", page.read_text(), flags=re.DOTALL | re.MULTILINE)
    blocks = re.findall(r"^```sql\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    return [statement.strip() for block in blocks for statement in block.split(";\n") if statement.strip()]


def pages() -> list[Path]:
    return [page for page in sorted((ROOT / "docs/reference/sql").glob("*.md")) if statements(page)]


def check(page: Path) -> str | None:
    """Runs the examples in order on a new server, so that two examples of a page cannot use the same name."""
    with started() as server:
        for stream, record in STREAMS.items():
            server.load(stream, [record])
        for statement in [*PREPARATIONS.get(page.name, []), *statements(page)]:
            try:
                failures = run(server, statement)
            except Refused as error:
                failures = [str(error)]
            if failures:
                return f"{statement}\n    {'; '.join(failures)}"
    return None


def errors(server: Server, name: str) -> list[str] | None:
    """Returns the errors of a query, or `None` while it has records to read."""
    query = server.describe_query(name)["settings"]
    if query["status"] != "TASK_RUNNING":
        return [f"{query['status']}: {query['trouble']}"]
    has_finished = query["rowsRead"] > 0 and query["rowsBehind"] == 0
    return [dropped["why"] for dropped in query["rowsDropped"]] if has_finished else None


def run(server: Server, statement: str) -> list[str]:
    """Runs a statement, and gives a continuous query a record of each stream. Returns the errors."""

    def append() -> None:
        for stream, record in STREAMS.items():
            if re.search(rf"\b{stream}\b", statement):
                server.request(f"/v1/streams/{stream}/records", {"data": record})

    created = re.match(r"CREATE (?:STREAM|VIEW) (\w+) AS", statement)
    if created:
        server.execute(statement)
        append()
        return poll(f"the query {created[1]}", lambda: errors(server, created[1]))
    if "EMIT CHANGES" in statement:
        with server.push(statement) as rows:
            append()
            return [row["error"] for row in [next(rows)] if "error" in row]
    return server.read(statement).failures
