"""Rounds that each fill the store, mostly through one workload, and then recover it."""

from __future__ import annotations

from random import Random

import remedies
from node import Node, eventually
from workloads import PausedView, Queue, Sink, Stream, Table, Workload

#: `statement` removes the rows of a table while the store still has some room.
ROUNDS = ("stream", "queue", "sink", "view", "table", "statement")
#: The store has recovered with this much room. The server names remedies up to 16 MiB.
RECOVERED_BYTES = 12 << 20
#: The average size of a write, after compression.
WRITE_BYTES = 150_000
MAX_WRITES = 5000


def plans(seed: int, is_all: bool) -> list[list[str]]:
    """Returns the rounds of each history."""
    if is_all:
        return [Random(seed).sample(ROUNDS, len(ROUNDS))]
    return [["queue"], ["table"], ["view"]]


def _fill(node: Node, main: Workload, workloads: list[Workload], random: Random, writes: int) -> bool:
    """Returns whether the store refused one of the writes."""
    for number in range(writes):
        if not (main.write(random.randint(20, 80)) and random.choice(workloads).write(random.randint(1, 3))):
            return True
        if isinstance(main, Table) and number % 5 == 4:
            # Leaves the space to the hidden logs. It fails if the table cannot advance.
            node.run(f"hstream stream trim {main.name} --before latest")
    return False


def check(node: Node, seed: int, rounds: list[str]) -> None:
    stream, table = Stream(node, "events", Random(seed)), Table(node, "orders", Random(seed + 1))
    by_round = {
        "stream": stream,
        "queue": Queue(node, "jobs", Random(seed + 2)),
        "sink": Sink(node, "exported", Random(seed + 3)),
        "view": PausedView(node, "prices", Random(seed + 4)),
        "table": table,
    }
    workloads = list(by_round.values())
    # A change log lasts for a minute after its follower's creation, which the short history must not wait for.
    if rounds != ["table"]:
        table.ensure_view()

    def has_recovered() -> bool:
        if node.free_bytes() >= RECOVERED_BYTES:
            return all(workload.write(10) for workload in workloads)
        remedies.follow_largest(node, workloads)
        return False

    for name in rounds:
        node.note(f"round {name}")
        random = Random(f"{seed} {name}")
        restarts = random.random() < 0.3
        for workload in workloads:
            workload.stop_reader()
        if name == "statement":
            _fill(node, table, workloads, random, int(node.free_bytes() * random.uniform(0.2, 0.6) / WRITE_BYTES))
            table.remove_rows()
        else:
            assert _fill(node, by_round[name], workloads, random, MAX_WRITES), "the store does not fill"
            # Not even a dead letter may fit into the rest.
            for count, size in (50, 3000), (5, 3000), (1, 300):
                while stream.write(count, size):
                    pass
        node.note("filled")
        if restarts:
            node.kill()
            node.start()
            node.note("restarted")
        eventually("the store accepts writes again", has_recovered)
        node.note("recovered")
        for workload in workloads:
            workload.verify()
