"""Compares the records of a result stream with the rows that DuckDB computes."""

import json
from typing import Dict, Optional

from nexmark.events import Events
from nexmark.statements import DUCKDB_MACROS, DUCKDB_SPELLING, Query

CHANGE_COLUMN = "op"
#: A value with a type label, such as {"$numberLong":"3"}.
LABELLED = r'\{"\$\w+":("[^"]*")\}'


def compute_expected(events: Events, query: Query) -> int:
    """Stores DuckDB's result in the table `expected`, and returns its number of rows."""
    events.database.execute(DUCKDB_MACROS.format(events.closing_ms))
    events.database.execute("CREATE OR REPLACE TABLE expected AS " + query.sql.format(**DUCKDB_SPELLING))
    return events.count_rows("expected")


def mismatch(events: Events, query: Query, records_path: str) -> Optional[str]:
    """Describes how the final rows in a file of records differ from the table `expected`."""
    database = events.database
    types = {name: kind for name, kind, *_ in database.execute("DESCRIBE expected").fetchall()}
    database.execute(
        "CREATE OR REPLACE TABLE changes AS SELECT unnest(from_json(regexp_replace(data, ?, '\\1', 'g'), ?)) "
        "FROM read_json(?, format = 'newline_delimited', columns = {data: 'JSON'})",
        [LABELLED, json.dumps({**types, CHANGE_COLUMN: "STRING"}), records_path],
    )
    actual = "changes"
    if query.key:
        newest = "SELECT max(rowid) FROM changes GROUP BY " + query.key
        actual = "(FROM changes WHERE rowid IN (%s) AND %s IS DISTINCT FROM 'delete')" % (newest, CHANGE_COLUMN)
    sides = [comparable(query, types, source) for source in ("expected", actual)]
    for problem, (first, second) in (("missing", sides), ("unexpected", sides[::-1])):
        difference = "(%s EXCEPT ALL %s)" % (first, second)
        count = events.count_rows(difference)
        if count:
            example = database.execute("FROM %s LIMIT 1" % difference).fetchall()[0]
            return "%d rows are %s, such as %s" % (count, problem, example)
    return None


def comparable(query: Query, types: Dict[str, str], source: str) -> str:
    """Selects the rows, rounded to seven digits. The factor keeps round values off a rounding boundary."""
    if query.summary:
        return query.summary.format(source)
    columns = [
        "(%s::DOUBLE * pi())::FLOAT" % name if kind.startswith(("DOUBLE", "DECIMAL")) else name
        for name, kind in types.items()
    ]
    return "SELECT %s FROM %s" % (", ".join(columns), source)
