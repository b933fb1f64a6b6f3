"""Generates the SELECTs of views. Each has the columns k, v and at, so any of them can be a table of another."""

from __future__ import annotations

import random
from dataclasses import dataclass

TABLES = ["a", "b"]
#: The stream s has declared columns, and u has none.
STREAMS = ["s", "(SELECT k, v, CAST(at AS TIMESTAMP) AS at FROM u)"]

#: The times of the rows are hours away from the start of a round, or seconds.
CLOCK_CONDITIONS = [
    "{0}.at > NOW()",
    "{0}.at <= NOW() - INTERVAL '1' SECOND",
    "{0}.at + INTERVAL '1' SECOND > NOW()",
    "{0}.at BETWEEN NOW() - INTERVAL '90' MINUTE AND NOW()",
    "NOW() - {0}.at < INTERVAL '1' SECOND",
    "({0}.at < NOW() OR {0}.v > 5)",
    "{0}.at >= DATE_TRUNC('second', NOW())",
    "CAST({0}.at AS DATE) >= CURRENT_DATE",
]
CONDITIONS = ["{0}.v > 2", "{0}.k <> 1", "{0}.v % 2 = 0", "({0}.k IS NULL OR {0}.v < 7)", "{0}.k IN (0, 2, 3)"]
AGGREGATES = [
    "COUNT(*)",
    "COUNT(x.v)",
    "COUNT(DISTINCT x.v)",
    "SUM(x.v)",
    "SUM(DISTINCT x.v)",
    "MIN(x.v)",
    "MAX(x.v)",
    "COUNT(*) FILTER (WHERE x.v > 4)",
]
#: Rows that tie in this order are equal, so every result is defined.
ORDERS = ["x.v DESC, x.k, x.at", "x.at, x.v, x.k DESC", "x.k NULLS FIRST, x.v, x.at DESC"]
CALLS = [
    "ROW_NUMBER() OVER (PARTITION BY x.k ORDER BY {0})",
    "RANK() OVER (ORDER BY x.v DESC)",
    "DENSE_RANK() OVER (PARTITION BY x.k ORDER BY x.v)",
    "LAG(x.v) OVER (ORDER BY {0})",
    "LEAD(x.v, 2, 0) OVER (PARTITION BY x.k ORDER BY {0})",
    "SUM(x.v) OVER (PARTITION BY x.k)",
    "SUM(x.v) OVER (ORDER BY x.k)",
    "MAX(x.v) OVER (ORDER BY {0} ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING)",
    "COUNT(*) OVER (ORDER BY x.at RANGE INTERVAL '1' HOUR PRECEDING)",
]
TESTS = [
    "EXISTS (SELECT 1 FROM {0} y WHERE y.k = x.k AND {1})",
    "NOT EXISTS (SELECT 1 FROM {0} y WHERE y.k = x.k AND {1})",
    "NOT EXISTS (SELECT 1 FROM {0} y WHERE y.k = x.k AND y.v > x.v)",
    "x.v IN (SELECT y.v FROM {0} y WHERE {1})",
    "x.v NOT IN (SELECT y.v FROM {0} y WHERE {1})",
    "x.v >= (SELECT AVG(y.v) FROM {0} y WHERE {1})",
    "x.v = (SELECT MAX(y.v) FROM {0} y WHERE y.k = x.k)",
    "x.k < (SELECT COUNT(*) FROM {0} y WHERE y.k = x.k AND {1})",
    "(x.v < 3 OR EXISTS (SELECT 1 FROM {0} y WHERE y.v = x.v))",
]


@dataclass
class Generator:
    random: random.Random
    #: The names and subqueries that may appear in FROM.
    sources: list[str]

    def select(self, depth: int) -> str:
        forms = [self.filter, self.join, self.join, self.group, self.total, self.test, self.test]
        forms += [self.combination, self.top, self.distinct, self.call, self.rank]
        return self.random.choice(forms)(depth)

    def table(self, depth: int) -> str:
        if depth > 0 and self.random.random() < 0.7:
            return f"({self.select(depth - 1)})"
        return self.random.choice(self.sources)

    def condition(self, alias: str) -> str:
        return self.random.choice(self.random.choice([CONDITIONS, CLOCK_CONDITIONS])).format(alias)

    def where(self, alias: str = "x") -> str:
        return self.random.choice(["", f" WHERE {self.condition(alias)}"])

    def limit(self) -> str:
        return self.random.choice([" LIMIT 1", " LIMIT 4", " LIMIT 3 OFFSET 2", " OFFSET 3", ""])

    def filter(self, depth: int) -> str:
        conditions = f"{self.condition('x')} AND {self.condition('x')}"
        return f"SELECT x.k, x.v + 1 AS v, x.at FROM {self.table(depth)} x WHERE {conditions}"

    def join(self, depth: int) -> str:
        kind = self.random.choice(["JOIN", "JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"])
        more = ["", " AND x.v < y.v", f" AND {self.condition('x')}", f" AND {self.condition('y')}"]
        where = self.random.choice([self.where("x"), self.where("y"), " WHERE GREATEST(x.at, y.at) > NOW()"])
        tables = f"{self.table(depth)} x {kind} {self.table(depth)} y ON x.k = y.k{self.random.choice(more)}"
        return f"SELECT COALESCE(x.k, y.k) AS k, x.v + COALESCE(y.v, 0) AS v, y.at FROM {tables}{where}"

    def group(self, depth: int) -> str:
        having = self.random.choice(["", " HAVING COUNT(*) > 1", " HAVING MAX(x.at) < NOW() AND COUNT(*) < 9"])
        order = self.random.choice(["", "", f" ORDER BY 2 DESC, 1{self.limit()}"])
        items = f"x.k, {self.random.choice(AGGREGATES)} AS v, MIN(x.at) AS at"
        return f"SELECT {items} FROM {self.table(depth)} x{self.where()} GROUP BY x.k{having}{order}"

    def total(self, depth: int) -> str:
        items = f"MIN(x.k) AS k, {self.random.choice(AGGREGATES)} AS v, MAX(x.at) AS at"
        return f"SELECT {items} FROM {self.table(depth)} x{self.where()}"

    def test(self, depth: int) -> str:
        test = self.random.choice(TESTS).format(self.table(depth), self.condition("y"))
        return f"SELECT x.k, x.v, x.at FROM {self.table(depth)} x WHERE {test}"

    def combination(self, depth: int) -> str:
        operator = self.random.choice(["UNION ALL", "UNION", "INTERSECT", "EXCEPT", "INTERSECT ALL", "EXCEPT ALL"])
        members = [f"SELECT x.k, x.v % 2 AS v, x.at FROM {self.table(depth)} x{self.where()}" for _ in range(2)]
        return f" {operator} ".join(members)

    def top(self, depth: int) -> str:
        order = self.random.choice(ORDERS)
        return f"SELECT x.k, x.v, x.at FROM {self.table(depth)} x{self.where()} ORDER BY {order}{self.limit()}"

    def distinct(self, depth: int) -> str:
        rows = f"FROM {self.table(depth)} x{self.where()}"
        return self.random.choice(
            [
                f"SELECT DISTINCT x.k, x.v % 3 AS v, x.at {rows}",
                f"SELECT DISTINCT ON (x.k) x.k, x.v, x.at {rows} ORDER BY x.k, x.at DESC, x.v",
                f"SELECT DISTINCT x.k % 2 AS k, COUNT(*) AS v, MAX(x.at) AS at {rows} GROUP BY x.k",
            ]
        )

    def call(self, depth: int) -> str:
        call = self.random.choice(CALLS).format(self.random.choice(ORDERS))
        return f"SELECT x.k, {call} AS v, x.at FROM {self.table(depth)} x{self.where()}"

    def rank(self, depth: int) -> str:
        call = self.random.choice(CALLS[:3]).format(self.random.choice(ORDERS))
        return f"SELECT x.k, x.v, x.at FROM {self.table(depth)} x{self.where()} QUALIFY {call} <= 2"
