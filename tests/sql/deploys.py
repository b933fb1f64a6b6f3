"""Changes views and tables under appends, trims, recreated streams and kills, and compares them with a model."""

from __future__ import annotations

import random
from collections import Counter
from typing import Any

from server import Row, Server, poll, started

EVENTS = 25
KEYS = range(4)
TOTALS = "SELECT k, SUM(v) AS s FROM e GROUP BY k"
VIEWS = {"totals": TOTALS, "named": f"SELECT name, s FROM ({TOTALS}) AS x JOIN names USING (k)"}


class ViewRound:
    """A view must have the totals of all records of the current stream, unless `STATE = WARN` has warned about it.

    Such a warning needs a trim or a recreated stream, and the status must keep it until the view is right again.
    """

    def __init__(self, server: Server, seed: int) -> None:
        self.server = server
        self.random = random.Random(seed)
        self.totals: Counter[int] = Counter()
        self.prefix = 0
        #: Whether a view may have counted records that the stream lacks.
        self.lacks_records = False
        self.warned: set[str] = set()

    def execute(self, sql: str, view: str) -> None:
        warnings = [row["warning"] for row in self.server.execute(sql) if "warning" in row]
        if any("discarded" in warning or "earlier stream" in warning for warning in warnings):
            if not self.lacks_records:
                raise RuntimeError(f"{sql} loses state although the stream has every record: {warnings}")
            self.warned.add(view)

    def deploy(self) -> None:
        for name, select in VIEWS.items():
            self.execute(f"CREATE OR REPLACE VIEW {name} AS {select} WITH (STATE = WARN)", name)

    def append(self) -> None:
        key, value = self.random.choice(KEYS), self.random.randrange(1, 100)
        self.server.execute(f"INSERT INTO e VALUES ({key}, {value})")
        self.totals[key] += value

    def replace_names(self) -> None:
        self.prefix += 1
        self.server.execute(f"CREATE OR REPLACE VIEW names AS SELECT k, '{self.prefix}-' || k AS name FROM t")
        self.execute("REFRESH VIEW names WITH (CASCADE = TRUE, STATE = WARN)", "named")

    def trim(self) -> None:
        self.server.request("/v1/streams/e/trim", {"before": "latest"})
        self.lacks_records = True

    def recreate_stream(self) -> None:
        self.server.delete_stream("e")
        self.server.execute("CREATE STREAM e (k BIGINT, v BIGINT)")
        self.totals.clear()
        self.lacks_records = True
        self.deploy()

    def start_over(self) -> None:
        self.server.request("/v1/subscriptions", {"subscription_id": "worker", "stream_name": "e"})
        self.server.execute("DROP STREAM e CASCADE WITH (SUBSCRIPTIONS = TRUE)")
        self.server.execute("CREATE STREAM e (k BIGINT, v BIGINT)")
        self.totals.clear()
        self.lacks_records = False
        self.warned.clear()
        self.deploy()

    def kill(self) -> None:
        self.server.kill()
        self.server.start()

    def problem(self) -> str | None:
        expected = {
            "totals": sorted(self.totals.items()),
            "named": sorted((f"{self.prefix}-{key}", total) for key, total in self.totals.items()),
        }
        for view, rows in expected.items():
            found = sorted(tuple(row.values()) for row in self.server.execute(f"SELECT * FROM {view}"))
            if found != rows and view not in self.warned:
                return f"{view} has {found} instead of {rows}, and no statement has warned"
            if found != rows and not self.server.describe_query(view)["settings"]["notice"]:
                return f"{view} has {found} instead of {rows}, and its status has no notice"
        return None

    def run(self) -> str | None:
        self.server.execute("CREATE STREAM e (k BIGINT, v BIGINT)")
        self.server.execute("CREATE TABLE t (k BIGINT PRIMARY KEY)")
        self.server.execute(f"INSERT INTO t VALUES {', '.join(f'({key})' for key in KEYS)}")
        self.server.execute("CREATE VIEW names AS SELECT k, '0-' || k AS name FROM t")
        self.deploy()
        events = [self.replace_names, self.deploy, self.start_over, self.trim, self.recreate_stream, self.kill]
        history: list[str] = []
        for event in self.random.choices(events, [4, 3, 3, 1, 1, 1], k=EVENTS):
            history.append(event.__name__)
            event()
            self.append()
            problem = self.problem()
            if problem is not None:
                return f"after {', '.join(history)}: {problem}"
        return None


#: A column's definition, its default, and another value.
COLUMNS: list[tuple[str, Any, Any]] = [
    ("TEXT", None, "some"),
    ("TEXT DEFAULT 'new'", "new", "other"),
    ("BIGINT NOT NULL DEFAULT 7", 7, 8),
    ("BOOLEAN DEFAULT TRUE", True, False),
]
KEPT_ROWS = "a table continues with its rows in memory"


class TableRound:
    """Each appended column must keep the rows in memory. A dropped name returns without its values."""

    def __init__(self, server: Server, seed: int) -> None:
        self.server = server
        self.random = random.Random(seed)
        self.rows: dict[int, Row] = {}
        self.columns: dict[str, tuple[str, Any, Any]] = {}

    def add(self) -> None:
        name = next(name for name in map("c{}".format, range(EVENTS)) if name not in self.columns)
        definition, default, _ = self.columns[name] = self.random.choice(COLUMNS)
        earlier = self.server.log.count(KEPT_ROWS)
        self.server.execute(f"ALTER TABLE t ADD COLUMN {name} {definition}")
        poll("the table to keep its rows", lambda: self.server.log.count(KEPT_ROWS) > earlier or None)
        for row in self.rows.values():
            row[name] = default

    def drop(self) -> None:
        if self.columns:
            name = self.random.choice(list(self.columns))
            self.server.execute(f"ALTER TABLE t DROP COLUMN {name}")
            for fields in (self.columns, *self.rows.values()):
                del fields[name]

    def kill(self) -> None:
        self.server.kill()
        self.server.start()

    def write(self) -> None:
        key = self.random.randrange(3 * EVENTS)
        self.server.execute(f"DELETE FROM t WHERE id = {key}")
        self.server.execute(f"INSERT INTO t (id) VALUES ({key})")
        self.rows[key] = {"id": key, **{name: default for name, (_, default, _) in self.columns.items()}}
        if self.columns:
            key, name = self.random.choice(list(self.rows)), self.random.choice(list(self.columns))
            value = self.rows[key][name] = self.columns[name][2]
            self.server.request("/v1/sql", {"sql": f"UPDATE t SET {name} = $1 WHERE id = {key}", "params": [value]})

    def run(self) -> str | None:
        self.server.execute("CREATE TABLE t (id BIGINT PRIMARY KEY)")
        self.server.execute("CREATE VIEW size AS SELECT COUNT(id) AS n FROM t")
        history: list[str] = []
        for event in self.random.choices([self.add, self.drop, self.kill], [4, 1, 1], k=EVENTS):
            history.append(event.__name__)
            self.write()
            event()
            found = self.server.execute("SELECT * FROM t ORDER BY id") + self.server.execute("SELECT * FROM size")
            expected = [row for _, row in sorted(self.rows.items())] + [{"n": len(self.rows)}]
            if found != expected:
                return f"after {', '.join(history)}: the rows are {found} instead of {expected}"
        return None


def check_views(seed: int) -> str | None:
    with started() as server:
        return ViewRound(server, seed).run()


def check_tables(seed: int) -> str | None:
    with started() as server:
        return TableRound(server, seed).run()
