"""The users of the store. Each knows what the server has acknowledged, and checks that it is not lost."""

from __future__ import annotations

import base64
import itertools
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from random import Random

from node import Failed, Node, eventually
from server import Row


class Workload:
    """Appends to the stream of its name. The names of its other objects begin with that name."""

    def __init__(self, node: Node, name: str, random: Random) -> None:
        self.node, self.name, self.random = node, name, random
        self._ids = itertools.count(1)
        #: The acknowledged id of each key, unless a remedy has named it as lost.
        self.expected: dict[int, int] = {}
        self.create()

    def create(self) -> None:
        self.node.execute(f"CREATE STREAM {self.name}")

    def key(self, id: int) -> int:
        return id

    def write(self, count: int, size: int = 3000) -> bool:
        """Returns whether all records were accepted."""
        rows = [
            {"k": self.key(id), "id": id, "pad": base64.b64encode(self.random.randbytes(size)).decode()}
            for id in itertools.islice(self._ids, count)
        ]
        stored = self.node.append(self.name, rows)
        self.expected.update((row["k"], row["id"]) for row in stored)
        return len(stored) == count

    def stop_reader(self) -> None:
        """Lets a backlog grow."""

    def before_trim(self, stream: str) -> None:
        """Accounts for the records that no reader holds."""

    def verify(self) -> None:
        raise NotImplementedError


class Stream(Workload):
    #: A trim may have removed the oldest records, but not this one.
    _spared_id = 0

    def before_trim(self, stream: str) -> None:
        self.verify()
        self._spared_id = max(self.expected, default=0)

    def verify(self) -> None:
        ids = self.node.ids(self.name)
        first = min([*ids[:1], self._spared_id])
        self.expected = {key: id for key, id in self.expected.items() if id >= first}
        assert ids == list(self.expected), f"{self.name} differs from the acknowledged records"


class Queue(Workload):
    """The first job of each backlog fails, and holds all later ones until it is a dead letter."""

    def create(self) -> None:
        queue = self.node.request("/v1/queues", {"name": self.name, "max_deliveries": 1, "ack_timeout_seconds": 2})
        self._dead_letters: str = queue["dead_letter_stream"]
        self._failing = 0

    def stop_reader(self) -> None:
        self._failing = -1

    def work(self) -> None:
        path = f"/v1/subscriptions/{self.name}"
        while True:
            fetched = self.node.request(f"{path}/fetch", {"limit": 500, "wait_ms": 100})
            if not fetched["records"]:
                return
            if self._failing < 0:
                self._failing = fetched["records"][0]["data"]["id"]
            done = [job for job in fetched["records"] if job["data"]["id"] != self._failing]
            if done:
                self.node.request(f"{path}/ack", {"lease": fetched["lease"], "records": [job["id"] for job in done]})
            for job in done:
                self.expected.pop(job["data"]["id"], None)

    def _read_dead_letters(self) -> None:
        for id in self.node.ids(self._dead_letters):
            self.expected.pop(id, None)

    def before_trim(self, stream: str) -> None:
        self._read_dead_letters()

    def verify(self) -> None:
        def is_done() -> bool:
            self.work()
            self._read_dead_letters()
            return not self.expected

        eventually("every job is finished or a dead letter", is_done)


class Sink(Workload):
    def create(self) -> None:
        super().create()
        settings = f""""stream" = '{self.name}', "path" = 'out.db', "primary_key" = 'k', "hold_records" = TRUE"""
        self.node.execute(f"CREATE SINK CONNECTOR {self.name} TO sqlite WITH ({settings})")

    def stop_reader(self) -> None:
        self.node.execute(f"PAUSE CONNECTOR {self.name}")

    def _exported(self) -> dict[int, int]:
        try:
            with closing(sqlite3.connect(f"file:{self.node.exports}/out.db?mode=ro", uri=True)) as database:
                return dict(database.execute(f"SELECT k, id FROM {self.name}"))
        except sqlite3.OperationalError:
            return {}  # The sink has not created it yet.

    def verify(self) -> None:
        self.node.run(f"hstream connector resume {self.name}")
        eventually("the sink has exported every record", lambda: self._exported() == self.expected)


class Table(Workload):
    """A growing table with a view of its totals."""

    def create(self) -> None:
        self.view = f"{self.name}_totals"
        self.node.execute(f"CREATE TABLE {self.name} (k BIGINT PRIMARY KEY, id BIGINT, pad TEXT)")
        self._has_view = False

    def ensure_view(self) -> None:
        if self._has_view:
            return
        self._has_view = True
        self.node.execute(f"CREATE VIEW {self.view} AS SELECT COUNT(*) AS n, SUM(id) AS total FROM {self.name}")

    def _rows(self) -> dict[int, int]:
        return {row["k"]: row["id"] for row in self.node.execute(f"SELECT k, id FROM {self.name}")}

    def _count(self) -> int:
        return sum(row["n"] for row in self.node.execute(f"SELECT COUNT(*) AS n FROM {self.name}"))

    def remove_rows(self) -> bool:
        """Deletes all rows, or most. Returns false if the statement was refused."""
        kept = {k: id for k, id in self.expected.items() if k % 10 == 0} if self.random.random() < 0.3 else {}
        kept = {} if kept == self.expected else kept
        sql = f"DELETE FROM {self.name} WHERE k % 10 <> 0" if kept else f"TRUNCATE {self.name}"
        # Earlier appends may still add rows.
        before = self._count()
        self.node.note(f"{sql}, with {before} of {len(self.expected)} rows")
        with ThreadPoolExecutor(1) as pool:
            outcome = pool.submit(self.node.execute, sql)
            while True:
                is_last, count = outcome.done(), self._count()
                assert count >= before or count == len(kept), f"{sql} is half applied: {count} of {before} rows"
                if is_last:
                    break
                time.sleep(0.05)
        try:
            outcome.result()
        except Failed as error:
            if error.status != 429:
                raise
            self.node.note(f"refused: {error}")
            if not self._has_view or self.view not in error.text:
                return False
            # The refusal names the follower for which the old rows would be stored.
            self.node.execute(f"DROP VIEW {self.view}")
            self._has_view = False
            eventually("a table without followers removes its rows", self.remove_rows)
            return True
        self.expected = kept
        return True

    def verify(self) -> None:
        def totals(rows: list[Row]) -> tuple[int, int]:
            return sum(row["n"] for row in rows), sum(row["total"] or 0 for row in rows)

        eventually(f"{self.name} has the acknowledged rows", lambda: self._rows() == self.expected)
        self.ensure_view()
        wanted = (len(self.expected), sum(self.expected.values()))
        eventually(f"{self.view} is current", lambda: totals(self.node.execute(f"SELECT * FROM {self.view}")) == wanted)


class PausedView(Table):
    """A small table with many upserts, whose view holds its change log."""

    def key(self, id: int) -> int:
        return id % 100

    def stop_reader(self) -> None:
        self.ensure_view()
        self.node.execute(f"PAUSE QUERY {self.view}")

    def verify(self) -> None:
        if self._has_view and self.node.describe_query(self.view)["settings"]["status"] == "TASK_PAUSED":
            self.node.execute(f"RESUME QUERY {self.view}")
        super().verify()
