"""Measures how long a query stalls when its node is killed: three nodes on three NATS peers that sync each message."""

import argparse
import os
import time
from contextlib import ExitStack
from statistics import median
from typing import Callable, Dict, Iterator, List, NamedTuple

import servers
from rest import Rest, number

NODES = 3
ROWS_OF_BLOCK = 100_000
#: Timeout in seconds for another node to take over the query.
WITHIN = 60


class Case(NamedTuple):
    """A query named `result` over the stream `rides`."""

    name: str
    statement: str
    groups: int
    #: Rows of each group before the node is killed.
    rows: int
    #: Waits until the result counts this many rows for group 0, and fails on any other count.
    check: Callable[[Rest, int], None]


def check_stream(rest: Rest, count: int) -> None:
    if len(list(rest.read("result", "follow=true&limit=%d" % count))) != count:
        raise SystemExit("compare: the result stream does not have %d rows" % count)


def check_view(rest: Rest, count: int) -> None:
    found = rest.sql("SELECT a FROM result WHERE id = 0;")
    if [number(row["a"]) for row in found] != [count]:
        raise SystemExit("compare: the view has %s and not %d" % (found, count))


def cases(groups: int) -> List[Case]:
    stream = "CREATE STREAM result AS SELECT id FROM rides WHERE id = 0;"
    view = "CREATE VIEW result AS SELECT id, SUM(a) AS a, SUM(b) AS b, SUM(c) AS c FROM rides GROUP BY id;"
    return [
        Case("WHERE", stream, ROWS_OF_BLOCK, 1, check_stream),
        Case("view, %d groups of 1 row" % groups, view, groups, 1, check_view),
        Case("view, %d groups of 10 rows" % groups, view, groups, 10, check_view),
    ]


def blocks(groups: int) -> Iterator[bytes]:
    """One row of each group."""
    line = '{"data": {"id": %d, "a": 1, "b": %d, "c": %d}}\n'
    for first in range(0, groups, ROWS_OF_BLOCK):
        ids = range(first, first + ROWS_OF_BLOCK)
        yield "".join(line % (each, each * 7919 % 1000, each % 77) for each in ids).encode()


def take_over(case: Case, settings: argparse.Namespace, folder: str) -> Dict[str, float]:
    """Seconds from the kill until another node owns the query, and from then until a new row is in the result."""
    os.mkdir(folder)
    with ExitStack() as stack:
        peers = servers.nats_peers(settings.nats, folder, True, NODES)
        for peer in peers:
            stack.callback(peer.stop)
        nodes = dict(enumerate(servers.hstream_nodes(settings.sql_server, folder, peers, http_port="0"), 1))
        for node in nodes.values():
            stack.callback(node.stop)
        first = Rest(nodes[1])
        first.sql("CREATE STREAM rides;")
        first.sql(case.statement)
        owner = first.query("result")["node"]
        rest = Rest(nodes[owner % NODES + 1])
        lines = list(blocks(case.groups))
        for count in range(1, case.rows + 1):
            rest.fill("rides", lines)
            case.check(rest, count)
        before = {index: node.memory() for index, node in nodes.items()}
        nodes[owner].stop()
        killed = time.monotonic()
        rest.append("rides", {"id": 0, "a": 1})
        while not has_moved(rest, nodes, owner):
            if time.monotonic() > killed + WITHIN:
                raise SystemExit("compare: no node has taken the query over")
            time.sleep(0.02)
        moved = time.monotonic()
        case.check(rest, case.rows + 1)
        done, successor = time.monotonic(), rest.query("result")["node"]
        return {
            "moved": moved - killed,
            "goes on": done - moved,
            "MB of the first node": before[owner] / 1e6,
            "MB more at the next node": (nodes[successor].memory() - before[successor]) / 1e6,
        }


def has_moved(rest: Rest, nodes: Dict[int, servers.Server], owner: int) -> bool:
    return rest.query("result")["node"] in set(nodes) - {owner}


def show_takeovers(settings: argparse.Namespace, folder: str) -> Dict[str, List[Dict[str, float]]]:
    print("kill -9 of a query's node: seconds until another node has it, then until a new row is in the result")
    found = {}
    for index, case in enumerate(cases(ROWS_OF_BLOCK if settings.quick else 1_000_000)):
        folders = [
            os.path.join(folder, "takeover-%d-%d" % (index, round_index)) for round_index in range(settings.rounds)
        ]
        rounds = found[case.name] = [take_over(case, settings, each) for each in folders]
        print("  %s, median (most):" % case.name)
        for what in rounds[0]:
            values = [each[what] for each in rounds]
            print("    %-26s%7.1f (%.1f)" % (what, median(values), max(values)))
    return found
