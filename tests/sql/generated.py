"""Checks generated queries against DuckDB."""

from __future__ import annotations

from random import Random
from typing import Callable

import expressions
from expressions import ATOM, Expression, Generator
from reference import Reference
from server import Answer, Refused, Server

ROWS = 40
COLUMNS = 25

AGGREGATES = [
    "count(*)",
    "count({A})",
    "count(DISTINCT {A})",
    "min({A})",
    "max({A})",
    "sum({int})",
    "sum({float})",
    "sum(DISTINCT {int})",
    "avg({int})",
    "avg({float})",
    "stddev_samp({float})",
    "var_pop({int})",
    "covar_pop({float}, {int})",
    "median({float})",
    "percentile_cont(0.3) WITHIN GROUP (ORDER BY {float})",
    "percentile_disc(0.75) WITHIN GROUP (ORDER BY {int})",
    "bool_and({bool})",
    "bool_or({bool})",
    "bit_xor({int})",
    "arg_max({A}, id)",
    "first({A} ORDER BY id DESC)",
    "array_agg({int} ORDER BY {A} DESC NULLS LAST, id)",
    "string_agg({text}, '|' ORDER BY {A}, id)",
]


class Round:
    """A table of generated rows in both engines, and a query over it. The table's name seeds both."""

    @staticmethod
    def run(query: Callable[[Round], str | None], seed: int, server: Server, reference: Reference) -> str | None:
        return query(Round(f"{query.__name__}_{seed}", server, reference))

    def __init__(self, table: str, server: Server, reference: Reference) -> None:
        self.random = Random(table)
        self.generator = Generator(self.random)
        self.server = server
        self.reference = reference
        self.table = table
        rows = expressions.rows(self.random, ROWS)
        server.load(self.table, rows)
        reference.execute(expressions.TABLE.format(self.table))
        reference.load(self.table, rows)

    def projection(self) -> str | None:
        return self._select([self.generator.any(4) for _ in range(COLUMNS)])

    def filter(self) -> str | None:
        condition = self.generator.of("bool", 4)
        return self._compare(f"SELECT id FROM {self.table} WHERE {condition.sql}", self.server.through_stream)

    def grouping(self) -> str | None:
        return self._compare(self._grouped(self.table), self.server.through_view)

    def view_read(self) -> str | None:
        """Groups, sorts and limits the rows of a view that has one group for each row of the table."""
        view = f"{self.table}_view"
        fields = ", ".join(f"last({name}) AS {name}" for name in expressions.FIELDS)
        create = f"CREATE VIEW {view} AS SELECT id, {fields} FROM {self.table} GROUP BY id"
        self.server.execute(create)
        self.reference.execute(create)
        orders = ["", "DESC", "NULLS FIRST", "DESC NULLS LAST"]
        order = f"ORDER BY k0 {self.random.choice(orders)}, k1 {self.random.choice(orders)}"
        limit = f"LIMIT {self.random.randint(1, 20)} OFFSET {self.random.randrange(3)}"
        problem = self._compare(f"{self._grouped(view)} {order} {limit}", self.server.read, ordered=True)
        self.server.execute(f"DROP VIEW {view}")
        return problem

    def _grouped(self, source: str) -> str:
        keys = [f"{self.generator.of(self.random.choice(expressions.TYPES), 1).sql} AS k0"]
        keys.append(f"{self.generator.of('bool', 1).sql} AS k1")
        aggregates = [f"{self._aggregate()} AS c{index}" for index in range(COLUMNS // 2)]
        where = f"WHERE id % 3 = 0 OR {self.generator.of('bool', 2).sql}"
        having = self.random.choice(["", "", " HAVING count(*) > 1", " HAVING sum(i) >= 0"])
        return f"SELECT {', '.join(keys + aggregates)} FROM {source} {where} GROUP BY 1, 2{having}"

    def _aggregate(self) -> str:
        template = self.random.choice(AGGREGATES) + self.random.choice(["", "", " FILTER (WHERE {bool})"])
        return self.generator.filled(ATOM, template, 3).sql

    def _select(self, columns: list[Expression]) -> str | None:
        """Compares a select list. After a difference, reports the smallest expression that has one."""
        items = ", ".join(f"{column.sql} AS c{index}" for index, column in enumerate(columns))
        problem = self._compare(f"SELECT id, {items} FROM {self.table}", self.server.through_stream)
        if problem is None:
            return None
        smaller = [[column] for column in (columns if len(columns) > 1 else columns[0].operands)]
        return next(filter(None, map(self._select, smaller)), problem)

    def _compare(self, sql: str, run: Callable[[str], Answer], ordered: bool = False) -> str | None:
        expected = self.reference.query(sql)
        try:
            answer = run(sql)
        except Refused as refusal:
            return f"{sql}\n    refused: {refusal}"
        problems = list(filter(None, [expected.mismatch(answer.rows, ordered), *answer.failures]))
        return "\n    ".join([sql, *problems]) if problems else None
