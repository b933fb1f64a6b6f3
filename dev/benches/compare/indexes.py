"""Measures indexes, and reads during the replacement of a view. `tables.py` supplies a node with the tables."""

import random
import time
from concurrent.futures import ThreadPoolExecutor
from statistics import median
from typing import TYPE_CHECKING, Callable, Dict, List

from rest import Rest

if TYPE_CHECKING:
    from tables import Node

MAX_ROWS, READS, STACKED_VIEWS = 1_000_000, 300, 6
#: The time after which an index or a rebuild counts as stuck, in seconds.
WAIT_SECONDS = 900
VIEWS = {
    "joined": "SELECT o.id, c.name, o.cents FROM o JOIN c ON o.cust = c.id",
    "grouped": "SELECT id, SUM(cents) AS cents, COUNT(*) AS n FROM o GROUP BY id",
}
SELECTS = ["WHERE id = %(n)d", "WHERE cents = %(n)d", "ORDER BY cents DESC LIMIT 10"]
LOWEST = "CREATE OR REPLACE VIEW level_1 AS SELECT cust, COUNT(*) * %d AS n FROM o GROUP BY cust"


def wait_until(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not holds():
        if time.monotonic() > deadline:
            raise SystemExit("compare: %s has not ended" % what)
        time.sleep(0.02)


def create_index(node: "Node", name: str) -> None:
    def is_built() -> bool:
        # A scan finds these rows in random order.
        return node.rest.sql("SELECT cents FROM %s WHERE cents < 20" % name) == [{"cents": n} for n in range(20)]

    node.rest.sql("CREATE INDEX ON %s (cents)" % name)
    wait_until("the build of an index", is_built)


def change_rate(node: "Node", rows: int, seed: int) -> float:
    """Gives each row another unique amount, in random order. Returns the changes per CPU second of the server."""
    generator = random.Random(seed)
    line = b'{"data":{"id":%d,"cust":%d,"units":0,"cents":%d,"status":"paid","day":"2026-01-15"}}\n'
    pairs = zip(generator.sample(range(rows), rows), generator.sample(range(rows), rows))
    lines = [line % (n, n % 1000, cents) for n, cents in pairs]
    node.rest.connection.close()
    before = node.server.cpu()
    node.rest.fill("o", (b"".join(lines[first : first + 10_000]) for first in range(0, rows, 10_000)))
    node.wait_for(["o"])
    return rows / (node.server.cpu() - before)


def read_times(rest: Rest, name: str, rows: int) -> List[float]:
    """The median milliseconds of each of `SELECTS`."""
    times: Dict[str, List[float]] = {clauses: [] for clauses in SELECTS}
    for n in random.Random(0).choices(range(rows), k=READS):
        for clauses, expected in zip(SELECTS, ([n], [n], list(range(rows - 1, rows - 11, -1)))):
            select, started = "SELECT id, cents FROM %s %s" % (name, clauses % {"n": n}), time.perf_counter()
            result = rest.call("POST", "/v1/sql", select, "application/sql")
            times[clauses].append((time.perf_counter() - started) * 1000)
            if [row["cents" if "cents" in clauses else "id"] for row in result] != expected:
                raise SystemExit("compare: %s gives %s" % (select, result))
    return [median(each) for each in times.values()]


def reads_during_replacement(node: "Node", rows: int) -> List[float]:
    """The number of failed or partial reads of the stacked views, and that of all reads."""
    names = ["level_%d" % level for level in range(1, STACKED_VIEWS + 1)]
    node.rest.sql(LOWEST % 1)
    for lower, upper in zip(names, names[1:]):
        node.wait_for([lower])
        node.rest.sql("CREATE VIEW %s AS SELECT cust, SUM(n) AS n FROM %s GROUP BY cust" % (upper, lower))
    node.wait_for(names)
    reader = Rest(node.server)
    totals: List[int] = []

    def is_replaced() -> bool:
        for name in names:
            try:
                totals.append(reader.sql("SELECT SUM(n) AS n FROM " + name)[0]["n"])
            except SystemExit:
                totals.append(0)
        return replaced.done() and bool(replaced.result()) and set(totals[-len(names) :]) == {2 * rows}

    with ThreadPoolExecutor(1) as pool:
        replaced = pool.submit(node.rest.sql, LOWEST % 2 + " WITH (ONLINE = TRUE, CASCADE = TRUE)")
        wait_until("the replacement", is_replaced)
    return [sum(total not in (rows, 2 * rows) for total in totals), len(totals)]


def measure(node: "Node", rows: int, rounds: int, show: Callable[..., None]) -> None:
    rows = min(rows, MAX_ROWS)
    node.load(rows)
    plain, indexed = [], []
    for seed in range(rounds):
        plain.append(change_rate(node, rows, 2 * seed))
        create_index(node, "o")
        indexed.append(change_rate(node, rows, 2 * seed + 1))
        node.rest.sql("DROP INDEX o_cents_idx")
    show("Changes per CPU second with one index, and without", median(indexed), median(plain))
    for name in ["o", *VIEWS]:
        if name in VIEWS:
            node.rest.sql("CREATE VIEW %s AS %s" % (name, VIEWS[name]))
        node.wait_for([name])
        before = node.held_mebibytes()[name]
        create_index(node, name)
        by_key, by_index, top = read_times(node.rest, name, rows)
        show("Milliseconds for a read of %s by index, and by key" % name, by_index, by_key)
        show("Milliseconds for a top ten of %s, and a read by key" % name, top, by_key)
        show("Bytes per row in the index of " + name, (node.held_mebibytes()[name] - before) * 2**20 / rows)
        if name in VIEWS:
            node.rest.sql("DROP VIEW %s CASCADE" % name)
    show("Failed reads while the lowest view is replaced, and all reads", *reads_during_replacement(node, rows))
