"""Generates typed expressions and queries over the tables of `declared`, which PostgreSQL also reads."""

from __future__ import annotations

import random
import re
from typing import Iterator

#: For each type, its columns and constants, and its operations. `<type>` stands for an operand.
#:
#: Floats are never divided, and no quotient is an operand, so that no result depends on the last digit of another.
GRAMMAR = {
    "integer": (
        ["id", "shop", "units", "units", "serial", "sizes[1]", "2", "7", "(-3)", "LENGTH(note)"],
        [
            "(<integer> + <integer>)",
            "(<integer> - <integer>)",
            "(<integer> * <integer>)",
            "(<integer> / NULLIF(<integer>, 0))",
            "(<integer> % 4)",
            "(<integer> + '5')",
            "ABS(<integer>)",
            "CAST(<decimal> AS INTEGER)",
            "CAST(<float> AS BIGINT)",
            "(<date> - <date>)",
            "COALESCE(<integer>, '1')",
            "GREATEST(<integer>, <integer>)",
            "CASE WHEN <boolean> THEN <integer> ELSE <integer> END",
        ],
    ),
    "decimal": (
        ["price", "price", "rate", "0.1", "2.50", "(0.06 - 0.01)"],
        [
            "(<decimal> + <integer>)",
            "(<decimal> - <decimal>)",
            "(<integer> * <decimal>)",
            "(<decimal> * <decimal>)",
            "(<decimal> % 0.7)",
            "(- <decimal>)",
            "ROUND(<decimal>)",
            "ROUND(<decimal>, 1)",
            "FLOOR(<decimal>)",
            "CAST(<integer> AS NUMERIC)",
            "CAST(<decimal> AS DECIMAL(30,1))",
            "EXTRACT(DAY FROM <timestamp>)",
            "COALESCE(<decimal>, <integer>)",
            "LEAST(<integer>, <decimal>)",
            "CASE WHEN <boolean> THEN <integer> ELSE <decimal> END",
        ],
    ),
    "float": (
        ["weight", "weight", "CAST(units AS DOUBLE PRECISION)"],
        [
            "(<float> + units)",
            "(<float> * 0.5)",
            "(<float> - <float>)",
            "ROUND(<float>)",
            "CEIL(<float>)",
            "COALESCE(<float>, 3)",
            "CASE WHEN <boolean> THEN <float> ELSE shop END",
        ],
    ),
    "text": (
        ["note", "code", "tags[1]"],
        [
            "(<text> || <integer>)",
            "CAST(<integer> AS TEXT)",
            "CAST(<boolean> AS TEXT)",
            "CAST(<timestamp> AS TEXT)",
            "CAST(<date> AS VARCHAR(7))",
            "SUBSTRING(<text> FROM 2 FOR 3)",
            "COALESCE(<text>, 'none')",
            "CASE <integer> WHEN '2' THEN 'two' WHEN 7 THEN <text> END",
        ],
    ),
    "date": (
        ["sold", "DATE '2024-02-29'"],
        ["(<date> + shop)", "(<date> - 30)", "CAST(<timestamp> AS DATE)", "COALESCE(<date>, '2024-03-01')"],
    ),
    "timestamp": (
        ["at", "at", "TIMESTAMP '2024-01-15 12:00'"],
        [
            "(<date> + INTERVAL '1' MONTH)",
            "(<timestamp> - INTERVAL '90 minutes')",
            "(<timestamp> + wait)",
            "(<timestamp> + '1 day')",
            "DATE_TRUNC('hour', <timestamp>)",
            "(seen AT TIME ZONE 'Asia/Tokyo')",
            "GREATEST(<timestamp>, <date>)",
        ],
    ),
    "boolean": (
        ["paid", "(units > 5)"],
        [
            "(<integer> < <decimal>)",
            "(<decimal> = <decimal>)",
            "(<decimal> BETWEEN 0.06 - 0.01 AND '2.5')",
            "(<float> >= 2.5)",
            "(<integer> IN ('2', 7, 3))",
            "(<timestamp> >= '2024-01-15 12:00')",
            "(<date> < <timestamp>)",
            "(<text> > 'a')",
            "(<integer> IS DISTINCT FROM '7')",
            "(<boolean> AND <boolean>)",
            "(<boolean> OR NOT <boolean>)",
        ],
    ),
}
NUMBERS = ["integer", "decimal", "float"]


class Generator:
    def __init__(self, rng: random.Random) -> None:
        self._rng = rng

    def of(self, kind: str, depth: int = 2) -> str:
        leaves, operations = GRAMMAR[kind]
        if depth == 0 or self._rng.random() < 0.15:
            return self._rng.choice(leaves)
        return re.sub(r"<(\w+)>", lambda operand: self.of(operand[1], depth - 1), self._rng.choice(operations))

    def number(self) -> str:
        return self.of(self._rng.choice(NUMBERS))

    def any(self) -> str:
        """Dividing a number by 2 shows its type."""
        kind = self._rng.choice([*GRAMMAR, *NUMBERS])
        return self.of(kind, 3) + (" / 2" if kind in NUMBERS else "")

    def _key(self) -> str:
        return f"({self.number()} + shop)"

    def _aggregate(self) -> str:
        return f"{self._rng.choice(['SUM', 'AVG', 'MIN', 'MAX', 'COUNT'])}({self.number()}) / 2"

    def queries(self) -> Iterator[tuple[str, bool]]:
        """Yields statements, and whether each can be a view over streams."""
        key, aggregates = self._key(), ", ".join(f"{self._aggregate()} AS a{index}" for index in range(4))
        yield (
            f"SELECT {key} AS k, {key} * COUNT(*) / 2 AS half, {aggregates} FROM sales "
            f"WHERE {self.of('boolean')} OR id > 9 GROUP BY {key}",
            True,
        )
        inner = f"SELECT {self._key()} AS k, {self._aggregate()} AS a FROM sales GROUP BY 1"
        yield f"SELECT k / 2 AS half, MAX(a) / 4 AS quarter FROM ({inner}) AS g GROUP BY k", True
        yield f"SELECT k / 2 AS half FROM (SELECT DISTINCT {self._key()} AS k FROM sales) AS d", False
        inner = f"SELECT id, shop, {self.number()} AS x FROM sales"
        yield f"SELECT id, x / 2 AS a, x * fee AS b, area / 2 AS c FROM ({inner}) AS s JOIN shops USING (shop)", False
        yield (
            f"SELECT id, (SELECT MAX({self._key()}) FROM sales) / 2 AS half FROM sales WHERE {self.of('boolean')}",
            False,
        )
