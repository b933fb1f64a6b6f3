"""An operator who knows only the server's findings."""

from __future__ import annotations

from typing import Iterator

from node import Failed, Node
from server import Row
from workloads import Queue, Table, Workload

#: With only smaller remedies left, the operator waits for the freed space to return.
MIN_BYTES = 1 << 20


def _from_sizes(node: Node, streams: list[str]) -> Iterator[Row]:
    """Derives the remedies for a server before 0.9, which lists none."""

    def finding(code: str, kind: str, subject: str, size: int, command: str | None = None) -> Row:
        return {"code": code, "subject_kind": kind, "subject": subject, "bytes": size, "command": command}

    for name in streams:
        storage = node.request(f"/v1/streams/{name}/storage")
        before = min(filter(None, (holder["oldest_time"] for holder in storage["holders"])), default="latest")
        trim = f"hstream stream trim {name} --before {before}"
        yield finding("space_in_stream", "stream", name, storage["bytes"] - storage["held_bytes"], trim)
        for holder in storage["holders"]:
            resume = f"hstream connector resume {holder['name']}" if holder["kind"] == "connector" else None
            yield finding("space_held", holder["kind"], holder["name"], holder["bytes"], resume)
    for query in node.execute("SHOW QUERIES")[0]["queries"]:
        if query["isTable"]:
            yield finding("space_in_state", "table", query["id"], query["journalBytes"])
        else:
            resume = f"hstream sql -e 'RESUME QUERY {query['id']};'" if query["status"] == "TASK_PAUSED" else None
            table = node.describe_query(query["sources"][0])["settings"]
            yield finding("space_held", "view", query["id"], table["changeLogBytes"], resume)


def _listed(node: Node, streams: list[str]) -> list[Row]:
    try:
        return [one for one in node.request("/v1/findings")["findings"] if one["code"].startswith("space_")]
    except Failed as error:
        if error.status != 404:
            raise
        return list(_from_sizes(node, streams))


def _follow(node: Node, finding: Row, workload: Workload) -> bool:
    """Returns false if the server refuses the remedy."""
    code, kind, command = finding["code"], finding["subject_kind"], finding.get("command")
    if code in ("space_in_stream", "space_unread"):
        workload.before_trim(finding["subject"])
        return node.run(finding["command"])
    if code == "space_held":
        if isinstance(workload, Queue):
            workload.work()
        # A running holder needs only time.
        return command is None or node.run(command)
    assert (code, kind) == ("space_in_state", "table") and isinstance(workload, Table), f"no use: {finding}"
    return workload.remove_rows()


def follow_largest(node: Node, workloads: list[Workload]) -> None:
    """Follows the largest remedy that is not refused. Space from a smaller one would hide that it is stuck."""
    for finding in sorted(_listed(node, [one.name for one in workloads]), key=lambda one: -one["bytes"]):
        if finding["bytes"] < MIN_BYTES:
            return
        node.note("{code} {subject_kind} {subject}, {bytes:,} bytes".format(**finding))
        if _follow(node, finding, next(one for one in workloads if finding["subject"].startswith(one.name))):
            return
