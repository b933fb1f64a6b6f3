"""Checks that each view equals its own SELECT under changes, kills and passing time, unless CREATE has warned."""

from __future__ import annotations

import json
import random
import time
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any

from server import Refused, Server, poll, started
from view_statements import STREAMS, TABLES, Generator

VIEWS_PER_STAGE = 8
#: The rows whose conditions on NOW() change do so within this many seconds of their last change.
LAST_CHANGE_SECONDS = 2.1

#: Every aggregate whose result does not depend on the order of the rows.
AGGREGATES = """COUNT(*); COUNT_IF(v > 3); APPROX_COUNT_DISTINCT(v); SUM(v); AVG(v); MIN(at); MAX(v); TOPK(v, 2);
    TOPKDISTINCT(v, 2); MIN_BY(v, id); MAX_BY(v, id);
    VAR_SAMP(v::FLOAT8); VAR_POP(v::FLOAT8); STDDEV_SAMP(v::FLOAT8); STDDEV_POP(v::FLOAT8);
    CORR(v, id); COVAR_SAMP(v, id); COVAR_POP(v, id); REGR_SLOPE(v, id); REGR_INTERCEPT(v, id); BOOL_AND(v > 1);
    BOOL_OR(v > 7); BIT_AND(v); BIT_OR(v); BIT_XOR(v); MEDIAN(v); PERCENTILE_CONT(v, 0.25); PERCENTILE_DISC(v, 0.25);
    APPROX_PERCENTILE(v, 0.5); MODE(v); ARRAY_AGG(v ORDER BY id); JSON_OBJECT_AGG(CAST(id AS TEXT), v);
    ARRAY_LENGTH(COLLECT_SET(v)); STRING_AGG(CAST(v AS TEXT), ',' ORDER BY id)""".split(";")

#: The reasons for which a view over a stream may be refused: its state would have no bound.
REFUSALS = [
    "needs a GROUP BY",
    "would keep every record",
    "is looked up once",
    "ON cannot use NOW()",
    "a stream does not end",
    "each new record can change",
]


@dataclass
class View:
    name: str
    select: str


def comparable(value: Any) -> Any:
    """Rounds a number, because the order of the rows changes the last digits of a float."""
    return round(float(value), 6) + 0.0 if isinstance(value, (int, float)) else value


class Round:
    def __init__(self, server: Server, seed: int) -> None:
        self.server = server
        self.random = random.Random(seed)
        self.start = datetime.now(timezone.utc).replace(microsecond=0)
        self.views: list[View] = []
        #: The views that other views may read.
        self.sources: list[str] = []
        self.problems: list[str] = []
        self.created = 0
        #: The time after which no condition on NOW() changes.
        self.settled = 0.0

    def create(self, select: str, has_stream: bool) -> str | None:
        """Creates a view. Returns its name if it must equal its SELECT."""
        self.created += 1
        name = f"view_{self.created}"
        try:
            answer = self.server.execute(f"CREATE VIEW {name} AS {select}")
        except Refused as error:
            if not has_stream or not any(reason in str(error) for reason in REFUSALS):
                self.problems.append(f"{select}\n      is refused: {error}")
            return None
        warnings = [row["warning"] for row in answer if "warning" in row]
        if warnings and not has_stream:
            self.problems.append(f"{select}\n      reads only tables and views, but warns: {warnings}")
        if warnings:
            self.server.execute(f"DROP VIEW {name}")
            return None
        self.views.append(View(name, select))
        return name

    def create_views(self) -> None:
        sources = [*TABLES, *TABLES, *self.sources[:2]]
        for number in range(VIEWS_PER_STAGE):
            has_stream = number % 2 == 1
            generator = Generator(self.random, sources + STREAMS * 2 if has_stream else sources)
            name = self.create(generator.select(self.random.choice([0, 1, 1])), has_stream)
            self.sources += [name] if name else []

    def values(self) -> str:
        soon = datetime.now(timezone.utc) + timedelta(seconds=1)
        times = [soon, soon, *(self.start + timedelta(hours=hours) for hours in (-30, -1, 1))]
        k, v = self.random.choice([0, 1, 2, 3, "NULL"]), self.random.choice([*range(10), "NULL"])
        return f"{k}, {v}, TIMESTAMP '{self.random.choice(times):%Y-%m-%d %H:%M:%S}'"

    def change(self, count: int) -> None:
        for _ in range(count):
            table, key = self.random.choice(TABLES), self.random.randrange(10)
            rows = ", ".join(f"({key}, {self.values()})" for key in self.random.sample(range(10), 3))
            statements = [
                f"INSERT INTO {table} VALUES {rows} WITH (STRICT = FALSE)",
                f"INSERT INTO {self.random.choice('su')} (k, v, at) VALUES ({self.values()}), ({self.values()})",
                f"UPDATE {table} SET {self.random.choice('kv')} = {self.random.randrange(4)} WHERE id = {key}",
                f"DELETE FROM {table} WHERE id = {key}",
            ]
            self.server.execute(self.random.choices(statements, [3, 3, 2, 2])[0])

    def rows(self, select: str) -> list[str]:
        return sorted(json.dumps([comparable(value) for value in row.values()]) for row in self.server.execute(select))

    def compare(self, stage: str) -> None:
        for view in list(self.views):

            def results(view: View = view) -> tuple[list[str], list[str]] | None:
                expected, found = self.rows(view.select), self.rows(f"SELECT * FROM {view.name}")
                if found == expected:
                    return expected, found
                # A difference counts only if no deadline has passed during the reads. All are whole seconds.
                began = time.time() - 0.002
                expected, found = self.rows(view.select), self.rows(f"SELECT * FROM {view.name}")
                return (expected, found) if began > self.settled or int(time.time()) == int(began) else None

            try:
                expected, found = poll(f"a result of {view.select}", results)
            except (Refused, RuntimeError) as error:
                expected, found = [], [str(error)]
            if found != expected:
                self.views.remove(view)
                self.problems.append(f"{view.select}\n      {stage}, it has {found}\n      instead of {expected}")

    def change_and_compare(self, stage: str, has_kill: bool) -> None:
        self.change(10)
        if has_kill:
            self.server.kill()
            self.server.start()
        self.change(3)
        self.settled = time.time() + LAST_CHANGE_SECONDS
        self.compare(stage)

    def run(self) -> None:
        for table in TABLES:
            self.server.execute(f"CREATE TABLE {table} (id BIGINT PRIMARY KEY, k BIGINT, v BIGINT, at TIMESTAMP)")
        self.server.execute("CREATE STREAM s (k BIGINT, v BIGINT, at TIMESTAMP)")
        self.server.execute("CREATE STREAM u")
        items = ", ".join(f"{aggregate.strip()} AS c{number}" for number, aggregate in enumerate(AGGREGATES))
        self.create(f"SELECT {items} FROM a", has_stream=False)
        self.create(f"SELECT k, {items} FROM b GROUP BY k", has_stream=False)
        self.create_views()
        self.compare("before any row")
        self.change_and_compare("after changes", has_kill=False)
        self.create_views()
        self.change_and_compare("after a kill", has_kill=True)
        time.sleep(max(0.0, self.settled - time.time()))
        self.compare("after time has passed")
        for key in range(10):
            self.server.execute(f"DELETE FROM a WHERE id = {key}")
        self.compare("after a table was emptied")


def check_expiry_without_reads(server: Server) -> str | None:
    """A query that reads a view sees its row appear and expire, although nothing reads the view or appends again."""
    server.execute("CREATE STREAM pings")
    condition = "NOW() BETWEEN @time + INTERVAL '0.5' SECOND AND @time + INTERVAL '2.5' SECOND"
    server.execute(f"CREATE VIEW recent_pings AS SELECT id FROM pings WHERE {condition}")
    server.execute("CREATE STREAM ping_changes AS SELECT id FROM recent_pings WITH (CHANGE_COLUMN = op)")
    server.execute("INSERT INTO pings (id) VALUES (7)")
    poll("the row to expire", lambda: len(server.rows("ping_changes")) > 1 or None)
    rows = server.rows("ping_changes")
    expected = [{"id": 7, "op": "insert"}, {"id": 7, "op": "delete"}]
    return None if rows == expected else f"the changes are {rows} instead of {expected}"


def check_current_failures(server: Server) -> str | None:
    """A read warns of a failed expression only while the row exists."""
    server.execute("CREATE TABLE shares (id INT PRIMARY KEY, parts INT)")
    server.execute("CREATE VIEW share_total AS SELECT SUM(60 / parts) AS total FROM shares WITH (STRICT = FALSE)")
    warnings = []
    for change in ["INSERT INTO shares VALUES (1, 0), (2, 3)", "DELETE FROM shares WHERE id = 1"]:
        server.execute(change)
        warnings.append(server.read("SELECT * FROM share_total").failures)
    return None if "division by zero" in str(warnings[0]) and not warnings[1] else f"the warnings are {warnings}"


def check(seed: int) -> str | None:
    with started() as server:
        round = Round(server, seed)
        round.run()
    if len(round.views) < VIEWS_PER_STAGE and not round.problems:
        return f"only {len(round.views)} views were compared"
    return "\n    ".join(round.problems) or None
