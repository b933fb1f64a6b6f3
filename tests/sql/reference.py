"""Runs statements on DuckDB, and compares its results with those of the server."""

from __future__ import annotations

import json
import math
import re
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any
from uuid import UUID

import duckdb
from server import Row

NUMBER = r"(-?[\d.]+)"
DURATION = re.compile(rf"(-?)P(?:{NUMBER}Y)?(?:{NUMBER}M)?(?:{NUMBER}D)?T?(?:{NUMBER}H)?(?:{NUMBER}M)?(?:{NUMBER}S)?")
#: The seconds in each unit of DURATION. DuckDB returns a month as 30 days.
UNIT_SECONDS = (360 * 86400, 30 * 86400, 86400, 3600, 60, 1)
#: A windowed result has these columns even if the statement does not select them.
WINDOW_BOUNDS = ("window_start", "window_end")


class Reference:
    def __init__(self) -> None:
        self._database = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
        self.execute("SET TimeZone = 'UTC'")
        # PostgreSQL's order.
        self.execute("SET default_null_order = 'NULLS_LAST_ON_ASC_FIRST_ON_DESC'")
        self.execute("SET order_by_non_integer_literal = true")

    def execute(self, sql: str) -> None:
        self._database.execute(sql)

    def load(self, table: str, rows: list[Row]) -> None:
        types = {name: kind for name, kind, *_ in self._database.execute(f"DESCRIBE {table}").fetchall()}
        self._database.execute(
            f"INSERT INTO {table} SELECT unnest(row) FROM (SELECT unnest(from_json(?, ?)) AS row)",
            [json.dumps(rows), json.dumps([types])],
        )

    def query(self, sql: str) -> Expected:
        cursor = self._database.execute(sql)
        columns = [(name, "JSON" in str(kind)) for name, kind, *_ in cursor.description]
        rows = [[parsed(v) if is_json else v for v, (_, is_json) in zip(row, columns)] for row in cursor.fetchall()]
        return Expected([name for name, _ in columns], rows)


def parsed(value: str | list[Any] | None) -> Any:
    """Parses the JSON texts in a value."""
    if isinstance(value, list):
        return [parsed(element) for element in value]
    return None if value is None else json.loads(value)


@dataclass
class Expected:
    columns: list[str]
    rows: list[list[Any]]

    def mismatch(self, rows: list[Row], ordered: bool) -> str | None:
        """Describes the first difference from the rows of the server."""
        remaining = [self._values(row) for row in rows]
        if len(rows) != len(self.rows):
            missing = [row for row in self.rows if not any(same(row, actual) for actual in remaining)]
            extra = [actual for actual in remaining if not any(same(row, actual) for row in self.rows)]
            examples = f"missing {missing[:3]}, unexpected {extra[:3]}"
            return f"expected {len(self.rows)} rows of {self.columns}, got {len(rows)}: {examples}"
        for expected in self.rows:
            candidates = remaining[:1] if ordered else remaining
            index = next((i for i, actual in enumerate(candidates) if same(expected, actual)), None)
            if index is None:
                closest = max(candidates, key=lambda actual: sum(map(same, expected, actual)))
                return f"expected {expected} for {self.columns}, got {closest}"
            del remaining[index]
        return None

    def _values(self, row: Row) -> list[Any]:
        """Orders a row like DuckDB's. Columns without an alias have different names, and match by order."""
        unnamed = [value for name, value in row.items() if name not in self.columns and name not in WINDOW_BOUNDS]
        values = []
        for name in self.columns:
            if name in row:
                values.append(row[name])
            elif unnamed and not re.fullmatch(r"[a-zA-Z_]+", name):
                values.append(unnamed.pop(0))
            else:
                values.append(f"<no column {name}>")
        return values + unnamed


def same(expected: Any, actual: Any) -> bool:
    """Compares a value from DuckDB with plain JSON. Integers are exact, and other numbers agree in nine digits."""
    if expected is None or isinstance(expected, bool):
        return actual is expected
    if isinstance(expected, (int, float, Decimal)):
        if type(actual) not in (int, float):
            return False
        if isinstance(expected, int):
            return expected == actual
        if isinstance(expected, Decimal):
            return float(expected) == actual
        return math.isclose(expected, actual, rel_tol=1e-9, abs_tol=1e-9)
    if isinstance(expected, (list, tuple)):
        return isinstance(actual, list) and len(expected) == len(actual) and all(map(same, expected, actual))
    if isinstance(expected, dict):
        has_fields = isinstance(actual, dict) and expected.keys() == actual.keys()
        return has_fields and all(same(value, actual[name]) for name, value in expected.items())
    return isinstance(actual, str) and same_text(expected, actual)


def same_text(expected: Any, actual: str) -> bool:
    try:
        if isinstance(expected, datetime):
            return datetime.fromisoformat(actual) == expected.replace(tzinfo=expected.tzinfo or timezone.utc)
        if isinstance(expected, (date, time)):
            return type(expected).fromisoformat(actual) == expected
    except ValueError:
        return False
    if isinstance(expected, timedelta):
        duration = DURATION.fullmatch(actual)
        if duration is None:
            return False
        seconds = sum(float(count or 0) * unit for count, unit in zip(duration.groups()[1:], UNIT_SECONDS))
        return math.isclose(-seconds if duration[1] else seconds, expected.total_seconds(), rel_tol=0, abs_tol=2e-6)
    return actual == (str(expected) if isinstance(expected, UUID) else expected)
