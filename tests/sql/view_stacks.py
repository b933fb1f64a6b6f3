"""Changes stacks of views while a client writes. Each view, fed table and sink must then equal its SELECT.

SQLite evaluates each SELECT over the rows that the server returns for its inputs. A seed fixes the statements and the
events, but not their timing.
"""

from __future__ import annotations

import random
import sqlite3
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Callable, Sequence

import stack_definitions as definitions
from cluster import started_cluster
from server import Refused, Server, poll, started
from stack_definitions import CHANGES, EXPORTED, FILLED, GROUPS, IDS, VALUES, VIEWS
from table_histories import ERRORS, Violation
from table_operations import Rows, ordered

EVENTS = [
    "race_in_shards",
    "replace_view",
    "replace_online",
    "replace_changes",
    "refuse_replacement",
    "alter",
    "kill_during_cascade",
    "kill_during_withdrawal",
]
CASCADE, OFFLINE = "CASCADE = TRUE", "ONLINE = FALSE"
#: The pause between two reads.
PAUSE_SECONDS = 0.05


class Stacks:
    def __init__(self, nodes: list[Server], seed: int, exports: Path | None, left_out: Sequence[str] = ()) -> None:
        self.views, self.changes = ([name for name in names if name not in left_out] for names in (VIEWS, CHANGES))
        self.nodes, self.random, self.exports = nodes, random.Random(seed), exports
        self.selects: dict[str, str] = {}
        self.indexed: list[str] = []
        for statement in [*definitions.SOURCES, f"CREATE VIEW latest AS {definitions.LATEST}"]:
            self.execute(statement)
        self.execute(f"INSERT INTO kinds VALUES {', '.join(f'({g}, {g * 5})' for g in range(GROUPS))}")
        for stream in ("items", "events"):
            self.append(self.random, stream, range(IDS))
        for name in self.views + self.changes:
            self.replace(name)
        for name in self.changes:
            self.execute(
                f"CREATE TABLE {name}_copy (id INT PRIMARY KEY, v INT) FROM {name} WITH (CHANGE_COLUMN = 'op')"
            )
        for name, select in FILLED.items():
            self.execute(f"CREATE TABLE {name} (id INT PRIMARY KEY, v INT) WITH (SHARDS = 2)")
            self.execute(f"INSERT INTO {name} {select} WITH (CHANGE_COLUMN = 'op')")
        if exports:
            self.execute(
                f"""CREATE SINK CONNECTOR export TO sqlite WITH ("path" = 'views.db', "view" = '{EXPORTED}')"""
            )

    def execute(self, sql: str) -> None:
        self.random.choice(self.nodes).execute(sql)

    def append(self, draw: random.Random, stream: str, ids: Sequence[int]) -> None:
        rows = [{"id": key, "g": draw.randrange(GROUPS), "v": draw.randrange(VALUES)} for key in ids]
        records = [{"key": str(draw.random()), "data": row} for row in rows]
        draw.choice(self.nodes).request(f"/v1/streams/{stream}/records", records)

    def new_version(self, name: str) -> str:
        select = definitions.version(self.random, name)
        return self.new_version(name) if select == self.selects.get(name) else select

    def replace(self, name: str, *options: str) -> None:
        self.selects[name] = self.new_version(name)
        self.execute(definitions.create(name, self.selects[name], *options))

    def write(self, seed: float, is_over: threading.Event) -> None:
        draw, pause = random.Random(seed), 0.0
        while not is_over.wait(pause):
            # The calls thin out, so that a slow event does not cause ever more work.
            pause += PAUSE_SECONDS / 2
            with suppress(*ERRORS):
                draw.choice(self.nodes).execute(definitions.change(draw))
                self.append(draw, "events", draw.sample(range(IDS), 5))

    def round(self, event: Callable[[], None]) -> None:
        is_over = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(self.write, self.random.random(), is_over)
            try:
                event()
            finally:
                is_over.set()
        writer.result()
        with closing(sqlite3.connect(":memory:")) as oracle:
            self.compare(oracle)

    def read(self, select: str) -> Rows:
        """Repeats a read until it has no error and no warning."""
        rows: Rows = []

        def attempt() -> None:
            answer = self.nodes[0].read(select)
            if answer.failures:
                raise Violation(f"{select}: {answer.failures[0]}")
            rows.extend(tuple(row.values()) for row in answer.rows)

        _eventually(attempt)
        return rows

    def compare(self, oracle: sqlite3.Connection) -> None:
        def load(name: str, columns: str) -> None:
            oracle.execute(f"CREATE TABLE {name} ({columns})")
            marks = ", ".join("?" for _ in columns.split(","))
            oracle.executemany(f"INSERT INTO {name} VALUES ({marks})", self.read(f"SELECT {columns} FROM {name}"))

        def expect(name: str, select: str, rows: Rows) -> None:
            found, expected = Counter(rows), Counter(oracle.execute(select))
            if found != expected:
                extra, missing = ordered(list(found - expected)), ordered(list(expected - found))
                raise Violation(
                    f"{name} is not {select}: {len(extra)} extra {extra[:3]}, {len(missing)} missing {missing[:3]}"
                )

        for name, columns in (("items", "id, g, v"), ("kinds", "g, w"), ("latest", "id, v")):
            load(name, columns)
        for name in self.views:
            expect(name, self.selects[name], self.read(f"SELECT * FROM {name}"))
            oracle.execute(f"CREATE TABLE {name} AS {self.selects[name]}")
        # Reads of these do not wait for the queries that feed them.
        for name, select in {**FILLED, **{f"{name}_copy": self.selects[name] for name in self.changes}}.items():
            select = f"SELECT id, v FROM ({select})"
            _eventually(lambda name=name, select=select: expect(name, select, self.read(f"SELECT * FROM {name}")))
            oracle.execute(f"CREATE TABLE {name} AS {select}")
        if self.exports:
            _eventually(lambda: expect("the sink", f"SELECT * FROM {EXPORTED}", self.exported()))
        for name in self.indexed:
            columns = ", ".join(column[0] for column in oracle.execute(f"SELECT * FROM {name}").description)
            for read in definitions.INDEX_READS:
                select = read.format(name=name, columns=columns, n=self.random.randrange(VALUES))
                expect(f"the index of {name}", select, self.read(select))
                if f"{name}_by_v" not in str(self.nodes[0].execute(f"EXPLAIN {select}")):
                    raise Violation(f"{select} uses no index")

    def exported(self) -> Rows:
        with closing(sqlite3.connect(f"file:{self.exports}/views.db?mode=ro", uri=True)) as database:
            return database.execute(f"SELECT g, v FROM {EXPORTED}").fetchall()

    def create_indexes(self) -> None:
        for name in definitions.INDEXED:
            self.execute(f"CREATE INDEX {name}_by_v ON {name} (v {self.random.choice(['ASC', 'DESC'])})")
            self.indexed.append(name)

    def race_in_shards(self) -> None:
        """Sends versions of each row to all shards. One view gets them as a backlog, and its readers one by one."""
        self.execute("PAUSE QUERY latest")
        for first in range(0, IDS, 20):
            for stream in ("items", "events"):
                self.append(self.random, stream, [*range(first, first + 20)] * 4)
        self.execute("RESUME QUERY latest")

    def replace_view(self) -> None:
        self.replace(self.random.choice(["base", "sums", "weighted", "recent"]), CASCADE, OFFLINE)

    def replace_online(self) -> None:
        """No read of the stack may fail meanwhile."""
        with ThreadPoolExecutor(1) as pool:
            replacement = pool.submit(self.replace, "base", CASCADE)
            while not replacement.done():
                for name in ("base", "diamond", "leaders"):
                    self.nodes[0].read(f"SELECT COUNT(*) FROM {name}")
                time.sleep(PAUSE_SECONDS)
        replacement.result()

    def replace_changes(self) -> None:
        """Replaces each change stream while it has unread deletions."""
        for name in self.changes:
            self.execute(f"PAUSE QUERY {name}")
            self.execute(f"DELETE FROM items WHERE id % 11 = {self.random.randrange(11)}")
            self.replace(name)

    def refuse_replacement(self) -> None:
        """The readers need the column that this version lacks, so nothing may change."""
        with suppress(Refused):
            self.execute(definitions.create("base", "SELECT id, g FROM items", CASCADE))
            raise Violation("a view has lost a column that its readers use")

    def alter(self) -> None:
        self.selects["direct"] = "SELECT * FROM items"
        self.execute(definitions.create("direct", self.selects["direct"]))
        self.execute(f"ALTER TABLE items ADD COLUMN extra_{self.random.getrandbits(32)} INT WITH ({CASCADE})")

    def kill_during(self, name: str, *options: str) -> None:
        """Kills a node soon after a replacement has stored its statement."""
        node, self.selects[name] = self.random.choice(self.nodes), self.new_version(name)
        before = node.describe_query(name)["settings"]["queryText"]
        with ThreadPoolExecutor(1) as pool:
            pool.submit(node.execute, definitions.create(name, self.selects[name], *options))
            poll(
                f"the new statement of {name}",
                lambda: node.describe_query(name)["settings"]["queryText"] != before or None,
            )
            time.sleep(self.random.choice([0, 0, 0.02, 0.1]))
            node.kill()
        node.start()

    def kill_during_cascade(self) -> None:
        self.kill_during("base", CASCADE)

    def kill_during_withdrawal(self) -> None:
        self.kill_during(self.random.choice(self.changes))


def _eventually(check: Callable[[], None]) -> None:
    """Repeats a check until it passes, and otherwise reports its last failure."""
    failures: list[Exception] = []

    def passes() -> bool | None:
        try:
            check()
        except (Violation, sqlite3.OperationalError, *ERRORS) as failure:
            failures[:] = [failure]
            time.sleep(PAUSE_SECONDS)
            return None
        return True

    try:
        poll("the check", passes)
    except TimeoutError:
        raise Violation(str(failures[0])) from None


def run(stacks: Stacks, events: Sequence[str]) -> str | None:
    for event in events:
        try:
            stacks.round(getattr(stacks, event))
        except (Violation, *ERRORS) as violation:
            return f"{event}: {violation}"
    return None


def _events(seed: int) -> list[str]:
    return ["create_indexes", *random.Random(seed).sample(EVENTS, len(EVENTS))]


def check_sample(seed: int) -> str | None:
    """Runs one event on a part of the views."""
    with TemporaryDirectory(prefix="hstream-sql-") as exports, started("--io-export-path", exports) as server:
        stacks = Stacks([server], seed, Path(exports), ["leaders", "mixed", "guarded", "stacked", "computed"])
        stacks.create_indexes()
        return run(stacks, ["kill_during_cascade"])


def check_node(seed: int) -> str | None:
    with TemporaryDirectory(prefix="hstream-sql-") as exports, started("--io-export-path", exports) as server:
        return run(Stacks([server], seed, Path(exports)), _events(seed))


def check_cluster(seed: int) -> str | None:
    with started_cluster() as nodes:
        return run(Stacks(nodes, seed, None), _events(seed))
