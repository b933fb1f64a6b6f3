"""Generates joins, and queries on top of them, with their equivalents for DuckDB.

The streams `a`, `b` and `c` have the fields `id`, `k`, `v` and the event time `ts`. In DuckDB they also have their
append time `appended`, in milliseconds. Rows with a negative id only advance the watermark, so every statement omits
their results.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from random import Random
from typing import Callable

STREAMS = ("a", "b", "c")
KINDS = ("INNER", "LEFT", "RIGHT", "FULL")
#: How far the event time of a row can be behind that of earlier rows.
DISORDER_SECONDS = 3
#: Views with the fields of a stream. The rows of `evens` appear and disappear.
VIEWS = {
    "totals": "SELECT k, min(id) AS id, sum(v) AS v FROM {0} GROUP BY k",
    "evens": "SELECT k, min(id) AS id, sum(v) AS v FROM {0} GROUP BY k HAVING sum(v) % 2 = 0",
    "newest": "SELECT k, coalesce(k, 9) AS id, v FROM {0} s "
    "QUALIFY row_number() OVER (PARTITION BY k ORDER BY s.id DESC) = 1",
}
VIEW_SOURCE = "c"
RESIDUALS = ("", "", " AND x.v <= y.v", " AND x.v + y.v <> 7", " AND x.v > 2", " AND y.v % 2 = 0")
FILTERS = ("", "", "", " AND coalesce(x.v, 5) > 1", " AND (y.v IS NULL OR y.v < 8)")
#: The columns of every join.
COLUMNS = "x.id AS x_id, y.id AS y_id, {z_id} AS z_id, coalesce(x.k, y.k) AS k, x.v AS x_v, y.v AS y_v"
IDS = ("x_id", "y_id", "z_id")


@dataclass(frozen=True)
class Statement:
    sql: str
    #: For DuckDB: the result of the continuous query. `$first` is the id of the first row after its creation.
    continuous: str
    #: For DuckDB: the result over the stored records.
    stored: str
    #: The columns that identify a result that can change. Empty if results are only added.
    key: tuple[str, ...] = ()
    #: Whether the continuous query also reads the rows from before its creation.
    reads_earlier_rows: bool = True
    #: The grace period of the continuous query.
    grace_seconds: int = DISORDER_SECONDS

    def within(self, outer: str, key: tuple[str, ...]) -> Statement:
        """Makes this the subquery `{0}` of another statement."""
        sql, continuous, stored = (outer.format(text) for text in (self.sql, self.continuous, self.stored))
        return replace(self, sql=sql, continuous=continuous, stored=stored, key=key)


def statements(random: Random) -> list[Statement]:
    """Returns two statements of each shape: one plain, and one with a query on top."""
    shapes: list[Callable[[Random], Statement]] = [
        by_event_time,
        by_append_time,
        three_by_event_time,
        three_by_append_time,
        stream_with_view,
        view_with_view,
        of_windows,
        windows_of_join,
        with_previous_row,
    ]
    return [each for shape in shapes for each in (shape(random), with_query_on_top(random, shape(random)))]


def select_from(random: Random, tables: int) -> str:
    """Returns a statement with the placeholder `{0}` for its FROM clause."""
    z_id = "z.id" if tables == 3 else "0"
    return (
        f"SELECT {COLUMNS.format(z_id=z_id)} FROM {{0}} WHERE coalesce(x.id, y.id, {z_id}) >= 0{random.choice(FILTERS)}"
    )


def pair(random: Random, kind: str) -> str:
    """Joins two streams, or a stream with itself."""
    return f"{random.choice(STREAMS)} x {kind} JOIN {random.choice(STREAMS)} y ON x.k = y.k{random.choice(RESIDUALS)}"


def event_interval(random: Random, first: str, second: str, has_zero: bool = False) -> str:
    low = random.randint(-6, -1 if has_zero else 2)
    high = random.randint(0 if has_zero else low, low + 8)
    start, end = (f"{first}.ts {'-' if seconds < 0 else '+'} INTERVAL {abs(seconds)} SECOND" for seconds in (low, high))
    return random.choice(
        [
            f"{second}.ts BETWEEN {start} AND {end}",
            f"{second}.ts >= {start} AND {second}.ts < {end} + INTERVAL 1 SECOND",
            f"{start} < {second}.ts AND {end} + INTERVAL 1 SECOND >= {second}.ts",
        ]
    )


def unchanged(sql: str, key: tuple[str, ...] = ()) -> Statement:
    return Statement(sql, sql, sql, key)


def by_event_time(random: Random) -> Statement:
    tables = f"{pair(random, random.choice(KINDS))} AND {event_interval(random, 'x', 'y')}"
    return unchanged(select_from(random, 2).format(tables))


def three_by_event_time(random: Random) -> Statement:
    other = random.choice("xy")
    # The rows that advance the watermark have equal times, and must match.
    first = f"{pair(random, random.choice(KINDS))} AND {event_interval(random, 'x', 'y', has_zero=True)}"
    second = f"{random.choice(KINDS)} JOIN {random.choice(STREAMS)} z ON z.k = {other}.k"
    return unchanged(select_from(random, 3).format(f"{first} {second} AND {event_interval(random, other, 'z')}"))


def append_interval(random: Random, first: str, second: str) -> tuple[str, str]:
    """Returns the clause for the server, and the condition for DuckDB."""
    milliseconds = random.choice([1, 20, 100, 300])
    return f" WITHIN (INTERVAL {milliseconds} MILLISECOND)", f" AND abs({first} - {second}) <= {milliseconds}"


def over_append_time(select: str, ours: str, theirs: str) -> Statement:
    return Statement(select.format(ours), select.format(theirs), select.format(theirs), grace_seconds=0)


def by_append_time(random: Random) -> Statement:
    tables = pair(random, random.choice(KINDS))
    ours, theirs = (tables + interval for interval in append_interval(random, "x.appended", "y.appended"))
    return over_append_time(select_from(random, 2), ours, theirs)


def three_by_append_time(random: Random) -> Statement:
    """A pair has the time of its later row."""
    first, second = pair(random, "INNER"), f" {random.choice(KINDS)} JOIN {random.choice(STREAMS)} z ON z.k = x.k"
    inner = append_interval(random, "x.appended", "y.appended")
    outer = append_interval(random, "greatest(x.appended, y.appended)", "z.appended")
    ours, theirs = (first + one + second + other for one, other in zip(inner, outer))
    return over_append_time(select_from(random, 3), ours, theirs)


def stream_with_view(random: Random) -> Statement:
    """A row sees the view after all records that were appended up to its own millisecond."""
    stream, view, kind = random.choice(STREAMS), random.choice(list(VIEWS)), random.choice(["INNER", "LEFT"])
    select, condition = select_from(random, 2), f"x.k = y.k{random.choice(RESIDUALS)}"
    sql = select.format(f"{stream} x {kind} JOIN {view} y ON {condition}")
    earlier = VIEWS[view].format(f"(FROM {VIEW_SOURCE} s WHERE s.appended <= seen.appended)")
    versions = f"SELECT seen.id AS seen_by, version.* FROM {stream} seen, LATERAL ({earlier}) version"
    tables = f"(FROM {stream} WHERE id >= $first) x {kind} JOIN ({versions}) y ON y.seen_by = x.id AND {condition}"
    return Statement(sql, select.format(tables), sql, reads_earlier_rows=False)


def view_with_view(random: Random) -> Statement:
    subquery = f"({random.choice(list(VIEWS.values())).format(random.choice(STREAMS))})"
    left, right = random.sample([*VIEWS, subquery], 2)
    condition = random.choice(["x.k = y.k", "x.v % 3 = y.v % 3 AND x.id >= 0 AND y.id >= 0"])
    tables = f"{left} x {random.choice(KINDS)} JOIN {right} y ON {condition}{random.choice(RESIDUALS)}"
    return unchanged(select_from(random, 2).format(tables), IDS)


def of_windows(random: Random) -> Statement:
    size = f"INTERVAL {random.choice([2, 5, 20])} SECOND"
    select, kind, streams = select_from(random, 2), random.choice(KINDS), random.choices(STREAMS, k=2)
    condition = f"x.window_end = y.window_end AND x.k = y.k{random.choice(RESIDUALS)}"

    def joined(windows: str) -> str:
        grouped = f"(SELECT k, min(id) AS id, sum(v) AS v, window_end FROM {windows} GROUP BY k, window_end)"
        left, right = (grouped.format(stream) for stream in streams)
        return select.format(f"{left} x {kind} JOIN {right} y ON {condition}")

    theirs = joined(with_window_end("{0}", size))
    return Statement(joined(f"TUMBLE({{0}}, ts, {size})"), theirs, theirs)


def windows_of_join(random: Random) -> Statement:
    """Groups the results of a join by event time, and emits each window once."""
    size = f"INTERVAL {random.choice([2, 5, 20])} SECOND"
    tables = f"{pair(random, random.choice(KINDS))} AND {event_interval(random, 'x', 'y', has_zero=True)}"
    pairs = f"WITH pairs AS (SELECT {COLUMNS.format(z_id=0)}, coalesce(y.ts, x.ts) AS ts FROM {tables})"
    columns = "min(x_id) AS x_id, max(y_id) AS y_id, epoch_ms(window_end) AS z_id, k, sum(x_v) AS x_v, count(*) AS y_v"
    grouped = f"{pairs} SELECT {columns} FROM {{0}} GROUP BY k, window_end"
    select = f"SELECT x_id, y_id, z_id, k, x_v, y_v FROM ({grouped}) w WHERE coalesce(x_id, y_id) >= 0"
    theirs = select.format(with_window_end("pairs", size))
    return Statement(select.format(f"TUMBLE(pairs, ts, {size})"), theirs, theirs)


def with_window_end(table: str, size: str) -> str:
    return f"(SELECT *, time_bucket({size}, ts) + {size} AS window_end FROM {table})"


def with_previous_row(random: Random) -> Statement:
    """Pairs each row with its neighbour in event time."""
    window = "OVER (PARTITION BY k ORDER BY ts, id)"
    columns = f"id AS x_id, lag(id, {random.randint(1, 2)}) {window} AS y_id, 0 AS z_id, k, v AS x_v"
    total = f"sum(v) OVER (PARTITION BY k ORDER BY ts, id ROWS {random.choice(['2', 'UNBOUNDED'])} PRECEDING) AS y_v"
    return unchanged(f"SELECT * FROM (SELECT {columns}, {total} FROM {random.choice(STREAMS)}) t WHERE x_id >= 0")


def with_query_on_top(random: Random, statement: Statement) -> Statement:
    aggregates = "count(*) AS n, count(y_id) AS matches, sum(x_v) AS total, min(y_v) AS low, max(x_v) AS high"
    grouped = f"SELECT k, {aggregates}, count(DISTINCT y_v) AS kinds FROM ({{0}}) j GROUP BY k"
    order = f"PARTITION BY k ORDER BY x_v DESC, y_v, {', '.join(IDS)}"
    ranked = f"(SELECT *, row_number() OVER ({order}) AS nth FROM ({{0}}) j) r"
    outer, key = random.choice(
        [
            (grouped, ("k",)),
            (f"{grouped} HAVING count(*) % 3 <> 0", ("k",)),
            (f"SELECT n % 4 AS rest, count(*) AS keys, max(total) AS top FROM ({grouped}) g GROUP BY 1", ("rest",)),
            (f"SELECT {', '.join(IDS)}, k, x_v FROM {ranked} WHERE nth = 1", ("k",)),
            (f"SELECT {', '.join(IDS)}, k, x_v FROM {ranked} WHERE nth <= 2", IDS),
            (f"SELECT {', '.join(IDS)}, k, nth FROM {ranked} WHERE nth <= 3", ("k", "nth")),
        ]
    )
    return statement.within(outer, key)
