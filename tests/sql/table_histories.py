"""Runs several writers and readers of a table under faults. All outcomes and reads must fit one serial order.

A seed fixes the operations and the faults, but not their timing.
"""

from __future__ import annotations

import http.client
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any, Callable

import serial_order
import table_operations as operations
from cluster import started_cluster
from serial_order import STORED, UNKNOWN, Call, State
from server import TIMEOUT_SECONDS, Refused, Server, poll, started
from table_operations import FAILED, FAILURES, VIEWS, Append, Statement, ordered

WRITERS = 3
#: A writer stops earlier, once the fault is over and it has made the minimum.
MIN_CALLS, MAX_CALLS = 8, 400
#: Each unknown outcome doubles the search.
MAX_UNKNOWN_PER_WRITER = 2
#: Stored changes of different shards have no order within one millisecond.
CLOCK_TICK = 0.002
FLAGS = ["--memory-limit", "256MiB"]
BALLAST = "REPEAT('x', 100000)"
MAX_BALLAST_ROWS = 10_000
RESUMES = 25
ERRORS = (Refused, RuntimeError, OSError, http.client.HTTPException)


class Violation(Exception):
    pass


class History:
    def __init__(self, nodes: list[Server], seed: int) -> None:
        self.nodes, self.random = nodes, random.Random(seed)
        self.state: State = {}
        #: The errors and warnings of the current round.
        self.troubles: list[str] = []
        self.execute(operations.TABLE)
        for name, (select, _) in VIEWS.items():
            self.execute(f"CREATE VIEW {name} AS {select}")

    def execute(self, sql: str) -> list[Any]:
        return self.random.choice(self.nodes).execute(sql)

    def call(self, node: Server, operation: Statement | Append) -> list[Call]:
        """Runs an operation. Returns nothing if it has neither changed nor observed the table."""
        began = time.monotonic()
        result: Any = STORED
        try:
            if isinstance(operation, Append):
                node.request("/v1/streams/stock/records", [record for record, _ in operation.records])
            else:
                answer = node.read(operation.sql)
                if operation.is_read and answer.failures:
                    self.troubles.extend(answer.failures)
                    return []
                if operation.has_outcome:
                    result = ordered([tuple(row.values()) for row in answer.rows if "warning" not in row])
        except ERRORS as error:
            if any(failure in str(error) for failure in FAILURES):
                result = FAILED
            else:
                self.troubles.append(f"{getattr(operation, 'sql', 'append')}: {error!r}")
                is_read = isinstance(operation, Statement) and operation.is_read
                if is_read or isinstance(error, (Refused, ConnectionRefusedError)) or "not applied" in str(error):
                    return []
                result = UNKNOWN
        ended = time.monotonic() + (CLOCK_TICK if result == STORED else 0)
        if isinstance(operation, Append):
            return [Call(str(record["data"]), model, result, began, ended) for record, model in operation.records]
        return [Call(operation.sql, operation.model, result, began, ended)]

    def write(self, seed: float, has_begun: threading.Event, is_over: threading.Event) -> list[Call]:
        draw = random.Random(seed)
        calls: list[Call] = []
        for number in range(MAX_CALLS):
            if sum(call.result == UNKNOWN for call in calls) >= MAX_UNKNOWN_PER_WRITER:
                break
            calls += self.call(draw.choice(self.nodes), operations.generate(draw))
            has_begun.set()
            # The calls thin out, so that they also cover the end of a long fault.
            if number >= MIN_CALLS and is_over.wait(number / 1000):
                break
        return calls

    def settled(self, statement: Statement) -> Call:
        """Repeats a read until it has no error and no warning."""
        try:
            return poll(statement.sql, lambda: self.call(self.nodes[0], statement) or None)[0]
        except TimeoutError as error:
            raise Violation(f"{error}: {self.troubles[-1]}") from None

    def round(self, fault: Callable[[], None], may_fail: bool = True) -> None:
        has_begun, is_over = threading.Event(), threading.Event()
        self.troubles.clear()
        with ThreadPoolExecutor(WRITERS) as pool:
            writers = [pool.submit(self.write, self.random.random(), has_begun, is_over) for _ in range(WRITERS)]
            try:
                poll("the writers", lambda: has_begun.is_set() or None)
                fault()
            finally:
                is_over.set()
        calls = [call for writer in writers for call in writer.result()]
        if self.troubles and not may_fail:
            raise Violation(f"{fault.__name__}: {self.troubles[0]}")
        abandoned = [trouble for trouble in self.troubles if "may have been applied" in trouble]
        if abandoned and fault == self.move_table:
            raise Violation(f"move_table: {abandoned[0]}")
        calls += [self.settled(operations.read_view(name)) for name in VIEWS]
        calls.append(self.settled(operations.read(*VIEWS["whole"])))
        if not serial_order.exists(self.state, calls):
            lines = "\n    ".join(map(str, sorted(calls, key=lambda call: call.began)))
            raise Violation(f"{fault.__name__}: no serial order from {self.state} explains\n    {lines}")
        self.state = dict(calls[-1].result)

    def race_in_shards(self) -> None:
        """Appends versions of the same rows to all shards at once. Views must agree with the table on their order."""
        for first in range(0, 1500, 10):
            rows = [{"id": key, "units": units} for key in range(first, first + 10) for units in range(19, 24)]
            records = [{"key": str(self.random.random()), "data": row} for row in rows]
            self.random.choice(self.nodes).request("/v1/streams/stock/records", records)
        state = dict(self.settled(operations.read(*VIEWS["whole"])).result)
        for name, (_, rows_of) in VIEWS.items():
            difference = set(self.settled(operations.read_view(name)).result) ^ set(rows_of(state))
            if difference:
                raise Violation(f"the view {name} and its SELECT differ in {ordered(list(difference))}")
        self.execute("TRUNCATE stock")

    def no_fault(self) -> None:
        pass

    def trim(self) -> None:
        try:
            self.nodes[0].request("/v1/streams/stock/trim", {"before": "latest"})
        except RuntimeError as error:
            # The table holds the changes that it has not applied yet.
            if "status 409" not in str(error):
                raise

    def alter(self) -> None:
        for change in ("ADD COLUMN note TEXT DEFAULT 'new'", "ALTER COLUMN units TYPE BIGINT", "DROP COLUMN note"):
            self.execute(f"ALTER TABLE stock {change}")

    def recreate_view(self) -> None:
        name = self.random.choice([name for name in VIEWS if name != "plenty"])
        self.execute(f"DROP VIEW {name}")
        self.execute(f"CREATE VIEW {name} AS {VIEWS[name][0]}")

    def pause(self) -> None:
        for name in ("stock", self.random.choice(list(VIEWS))):
            self.execute(f"PAUSE QUERY {name}")
            time.sleep(self.random.uniform(0, 0.1))
            self.execute(f"RESUME QUERY {name}")

    def owner(self) -> Server:
        if len(self.nodes) == 1:
            return self.nodes[0]
        return self.nodes[self.nodes[0].describe_query("stock")["settings"]["nodeId"] - 1]

    def kill_during_build(self) -> None:
        self.recreate_view()
        self.kill_owner()

    def kill_owner(self) -> None:
        owner = self.owner()
        owner.kill()
        owner.start()

    def move_table(self) -> None:
        owner = self.owner()
        owner.stop()
        owner.start()

    def exhaust_memory(self) -> None:
        """Fills another table until it refuses. It must stay readable, and apply all it has acknowledged."""
        self.execute("CREATE TABLE ballast (id INT PRIMARY KEY, body TEXT)")
        stored = 0
        with suppress(Refused, RuntimeError):
            while stored < MAX_BALLAST_ROWS:
                self.execute(f"INSERT INTO ballast VALUES {', '.join(f'({stored + n}, {BALLAST})' for n in range(8))}")
                stored += 8
                self.execute("SELECT id FROM ballast WHERE id = 0")
        if stored >= MAX_BALLAST_ROWS:
            raise Violation("a full table accepts more rows")
        self.execute("SELECT id FROM ballast WHERE id = 0")
        # The size of a statement's changes is limited.
        deletions = [f"DELETE FROM ballast WHERE id < {end}" for end in range(0, stored // 2, 50)]
        deleted = sum(self.execute(deletion)[0]["row_count"] for deletion in deletions)
        counted = self.settled(operations.read("SELECT COUNT(*) FROM ballast", lambda _: [])).result
        if counted != [(stored - deleted,)]:
            raise Violation(f"of {stored} acknowledged rows, {deleted} were deleted and {counted} remain")
        self.execute("DROP TABLE ballast")


def _run(nodes: list[Server], seed: int, faults: list[str]) -> str | None:
    history = History(nodes, seed)
    try:
        history.race_in_shards()
        history.round(history.no_fault, may_fail=False)
        for name in history.random.sample(faults, len(faults)):
            history.round(getattr(history, name))
    except Violation as violation:
        return str(violation)
    return None


def check_node(seed: int) -> str | None:
    with started(*FLAGS) as server:
        return _run([server], seed, ["trim", "alter", "pause", "kill_owner", "kill_during_build", "exhaust_memory"])


def check_reads_during_resume() -> str | None:
    """A read that lacks a write must warn, even if the table resumes before the response. Histories rarely hit this."""
    selects = ["SELECT units FROM whole", "SELECT total.units FROM whole CROSS JOIN total"] * 3
    with started() as server, ThreadPoolExecutor(len(selects)) as pool:

        def first_without_warning(select: str, has_read: threading.Event) -> Any:
            deadline = time.monotonic() + TIMEOUT_SECONDS
            while True:
                answer = server.read(select)
                has_read.set()
                if not answer.failures or time.monotonic() > deadline:
                    return answer.rows

        server.execute(operations.TABLE)
        for name in ("whole", "total"):
            server.execute(f"CREATE VIEW {name} AS {VIEWS[name][0]}")
            server.execute(f"SELECT * FROM {name}")
        for units in range(RESUMES):
            server.execute("PAUSE QUERY stock")
            server.execute(f"INSERT INTO stock VALUES (1, {units}){operations.NO_WAIT}")
            has_read = threading.Event()
            reads = [pool.submit(first_without_warning, select, has_read) for select in selects]
            has_read.wait(TIMEOUT_SECONDS)
            server.execute("RESUME QUERY stock")
            for select, read in zip(selects, reads):
                if read.result() != [{"units": units}]:
                    return f"{select} returned {read.result()} without a warning after a write of {units}"
    return None


def check_cluster(seed: int) -> str | None:
    with started_cluster() as nodes:
        return _run(nodes, seed, ["trim", "alter", "pause", "recreate_view", "kill_owner", "move_table"])
