"""An operator who knows only the server's findings."""

from __future__ import annotations

from node import Node
from server import Row
from workloads import Queue, Table, Workload

#: With only smaller remedies left, the operator waits for the freed space to return.
MIN_BYTES = 1 << 20


def _listed(node: Node) -> list[Row]:
    return [one for one in node.request("/v1/findings")["findings"] if one["code"].startswith("space_")]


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
    for finding in sorted(_listed(node), key=lambda one: -one["bytes"]):
        if finding["bytes"] < MIN_BYTES:
            return
        node.note("{code} {subject_kind} {subject}, {bytes:,} bytes".format(**finding))
        if _follow(node, finding, next(one for one in workloads if finding["subject"].startswith(one.name))):
            return
