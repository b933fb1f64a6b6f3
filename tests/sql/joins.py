"""Checks generated joins against DuckDB, while rows arrive in random batches and the server is killed."""

from __future__ import annotations

import itertools
import time
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from random import Random

from join_statements import DISORDER_SECONDS, STREAMS, VIEW_SOURCE, VIEWS, Statement, statements
from reference import Expected, Reference
from server import Refused, Row, Server, started

BATCHES = 36
KILLS = 2
FIRST_TIME = datetime(2024, 3, 1, tzinfo=timezone.utc)
#: These partition keys cover all shards of a stream.
PARTITION_KEYS = [f"key{number}" for number in range(8)]
MAX_SHARDS = 3
#: How long the results may take after the last row.
SETTLE_SECONDS = 30
CHANGE_COLUMN = "op"


@dataclass
class Query:
    name: str
    statement: Statement
    is_view: bool
    #: The id of the first row after its creation.
    first_id: int = 0

    @property
    def text(self) -> str:
        options = [f"GRACE = INTERVAL {self.statement.grace_seconds} SECOND"]
        if not self.statement.reads_earlier_rows:
            options.append("START = LATEST")
        if self.statement.key and not self.is_view:
            options.append(f"CHANGE_COLUMN = {CHANGE_COLUMN}")
        kind = "VIEW" if self.is_view else "STREAM"
        return f"CREATE {kind} {self.name} AS {self.statement.sql} WITH ({', '.join(options)})"


class InvalidChange(Exception):
    """A change does not fit the changes before it."""


def check(seed: int) -> str | None:
    with started() as server:
        return "\n    ".join(JoinRound(seed, server).run()) or None


class JoinRound:
    """The seed decides the statements, the rows and the order of the steps. Append times differ between runs."""

    def __init__(self, seed: int, server: Server) -> None:
        self.random = Random(f"joins_{seed}")
        self.server = server
        self.reference = Reference()
        self.next_id = 0
        self.closing_id = 0
        self.seconds = 0.0
        self.running: list[Query] = []
        self.problems: list[str] = []

    def run(self) -> list[str]:
        for stream in STREAMS:
            self.server.execute(f"CREATE STREAM {stream} WITH (SHARDS = {self.random.randint(1, MAX_SHARDS)})")
        for view, select in VIEWS.items():
            self.server.execute(f"CREATE VIEW {view} AS {select.format(VIEW_SOURCE)}")
        queries = [
            Query(f"q{index}", statement, is_view=bool(statement.key) and self.random.random() < 0.4)
            for index, statement in enumerate(statements(self.random))
        ]
        self._append_with_kills(queries)
        self._load_reference()
        for query in queries:
            self._check_stored(query.statement)
        self._check_continuous()
        return self.problems

    def _append_with_kills(self, queries: list[Query]) -> None:
        starts = [self.random.choice([0, self.random.randrange(BATCHES // 2)]) for _ in queries]
        kills = self.random.sample(range(BATCHES // 4, BATCHES), KILLS)
        for batch in range(BATCHES):
            for query, start in zip(queries, starts):
                if start == batch:
                    self._create(query)
            rows = [self._next_row() for _ in range(self.random.choice([1, 1, 2, 4, 12]))]
            keys, stream = [self.random.choice(PARTITION_KEYS) for _ in rows], self.random.choice(STREAMS)
            if stream == VIEW_SOURCE:
                # The appends of one request to several shards overlap in time, so a lookup may see them in any order.
                keys = [keys[0]] * len(rows)
            self.server.request(
                f"/v1/streams/{stream}/records", [{"key": k, "data": row} for k, row in zip(keys, rows)]
            )
            # Without pauses, a query would read many batches in one step.
            time.sleep(self.random.choice([0, 0, 0.005, 0.03]))
            if batch in kills:
                self.server.kill()
                self.server.start()

    def _create(self, query: Query) -> None:
        try:
            self.server.execute(query.text)
        except Refused as refusal:
            self.problems.append(f"{query.text}\n      refused: {refusal}")
            return
        query.first_id = self.next_id
        self.running.append(query)

    def _next_row(self) -> Row:
        """Times are whole or half seconds, so many rows are on the bounds of an interval."""
        self.seconds += self.random.choice([0, 0, 0.5, 1])
        behind = self.random.choice([0, 0, self.random.randint(0, DISORDER_SECONDS)])
        key, value = self.random.choice([0, 0, 1, 2, 3, 4, None]), self.random.choice([*range(10), None])
        self.next_id += 1
        return {"id": self.next_id - 1, "k": key, "v": value, "ts": timestamp(self.seconds - behind)}

    def _advance_watermarks(self, hours: int) -> None:
        """Appends rows to every shard, hours after the other rows.

        Only the results of a join advance the watermark of the next join. The rows therefore pass every condition, and
        are appended twice, so that those of each shard find stored partners. A shard without results would be idle.
        """
        for stream in [*STREAMS, *STREAMS]:
            records = []
            for key in PARTITION_KEYS:
                self.closing_id -= 1
                row = {"id": self.closing_id, "k": -hours, "v": 4, "ts": timestamp(self.seconds + hours * 3600)}
                records.append({"key": key, "data": row})
            self.server.request(f"/v1/streams/{stream}/records", records)

    def _load_reference(self) -> None:
        for stream in STREAMS:
            columns = "id BIGINT, k BIGINT, v BIGINT, ts TIMESTAMP, appended BIGINT"
            self.reference.execute(f"CREATE TABLE {stream} ({columns})")
            records = self.server.records(stream)
            self.reference.load(stream, [{**record["data"], "appended": append_ms(record)} for record in records])
        for view, select in VIEWS.items():
            self.reference.execute(f"CREATE VIEW {view} AS {select.format(VIEW_SOURCE)}")

    def _check_stored(self, statement: Statement) -> None:
        try:
            answer = self.server.read(statement.sql)
            problems = [self.reference.query(statement.stored).mismatch(answer.rows, False), *answer.failures]
        except Refused as refusal:
            problems = [f"refused: {refusal}"]
        self.problems += [f"{statement.sql}\n      {problem}" for problem in problems if problem]

    def _check_continuous(self) -> None:
        expected = {
            query.name: self.reference.query(query.statement.continuous.replace("$first", str(query.first_id)))
            for query in self.running
        }
        waiting, deadline = self.running, time.monotonic() + SETTLE_SECONDS
        for hours in itertools.count(1):
            if not waiting or time.monotonic() > deadline:
                break
            self._advance_watermarks(hours)
            while time.monotonic() <= deadline and not all(map(self._has_caught_up, self.running)):
                time.sleep(0.01)
            waiting = [query for query in waiting if not self._is_settled(query, expected[query.name])]
        # A result that was correct may have got further rows since.
        for query in self.running:
            status = self.server.describe_query(query.name)["settings"]
            problems = [self._mismatch(query, expected[query.name]), status["trouble"], *status["rowsDropped"]]
            self.problems += [f"{query.text}\n      {problem}" for problem in problems if problem]

    def _has_caught_up(self, query: Query) -> bool:
        status = self.server.describe_query(query.name)["settings"]
        return status["status"] == "TASK_ABORTED" or status["rowsBehind"] == 0

    def _is_settled(self, query: Query, expected: Expected) -> bool:
        is_aborted = self.server.describe_query(query.name)["settings"]["status"] == "TASK_ABORTED"
        return is_aborted or self._mismatch(query, expected) is None

    def _mismatch(self, query: Query, expected: Expected) -> str | None:
        if query.is_view:
            return expected.mismatch(self.server.execute(f"SELECT * FROM {query.name}"), False)
        rows = self.server.rows(query.name)
        try:
            return expected.mismatch(apply_changes(rows, query.statement.key) if query.statement.key else rows, False)
        except InvalidChange as change:
            return str(change)


def apply_changes(changes: list[Row], key: tuple[str, ...]) -> list[Row]:
    """Returns the final rows. An insert needs a new key, and an update or a deletion needs an existing one."""
    rows: dict[tuple[object, ...], Row] = {}
    for change in changes:
        row = dict(change)
        operation, identity = row.pop(CHANGE_COLUMN), tuple(row[column] for column in key)
        if (operation == "insert") == (identity in rows):
            raise InvalidChange(f"the change {change} follows {rows.get(identity, 'no row')}")
        if operation == "delete":
            del rows[identity]
        else:
            rows[identity] = row
    return list(rows.values())


def timestamp(seconds: float) -> str:
    return (FIRST_TIME + timedelta(seconds=seconds)).strftime("%Y-%m-%dT%H:%M:%S.%f")[:-3] + "Z"


def append_ms(record: Row) -> int:
    return round(datetime.fromisoformat(record["time"]).timestamp() * 1000)
