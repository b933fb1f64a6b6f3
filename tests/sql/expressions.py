"""Generates rows, and well-typed expressions over them that PostgreSQL, DuckDB and the server read alike."""

from __future__ import annotations

import re
from dataclasses import dataclass
from random import Random

from server import Row

TABLE = """CREATE TABLE {} (id BIGINT, i BIGINT, j BIGINT, x DOUBLE, y DOUBLE, s TEXT, t TEXT, p BOOLEAN, q BOOLEAN,
    d DATE, e DATE, u TIMESTAMP, v TIMESTAMP)"""
FIELDS = "ijxystpqdeuv"

WORDS = ["", " ", "a", "ab", "Ab c", " pad ", "a,b,,c", "50%", "a_b", "it's", "Zürich", "ÉCOLE", "日本語", "a🙂b", "12"]
DATES = ["1969-12-31", "1970-01-01", "1999-12-31", "2000-02-29", "2021-01-03", "2023-01-31", "2023-02-28"]
DATES += ["2024-01-30", "2024-02-29", "2024-03-31", "2024-08-31", "2024-12-30", "2100-03-01"]
TIMES = ["00:00:00", "00:00:01", "01:30:00", "11:59:59.5", "12:00:00", "17:45:12.123456", "23:59:59.999"]


def rows(random: Random, count: int) -> list[Row]:
    def value(column: str) -> object:
        if column in "ij":
            return random.choice([0, 1, -1, random.randint(-9, 9), random.randint(-200, 200)])
        if column in "xy":
            # Sums and products of eighths are exact, so the order of evaluation cannot decide a comparison.
            return random.randint(-400, 400) / 8
        if column in "st":
            return random.choice(WORDS)
        if column in "pq":
            return random.random() < 0.5
        return random.choice(DATES) + ("" if column in "de" else f"T{random.choice(TIMES)}Z")

    def fields() -> Row:
        present = [column for column in FIELDS if random.random() > 0.08]
        return {column: value(column) if random.random() > 0.08 else None for column in present}

    return [{"id": number, **fields()} for number in range(count)]


def quoted(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


#: Precedences. An operand gets parentheses only if it needs them, so that the parser's precedence is tested too.
OR, AND, NOT, IS, COMPARISON, LIKE, CONCAT, SUM, PRODUCT, SIGN, ATOM = range(11)

#: Choices for the placeholders that are not expressions.
CHOICES = {
    "small": ["0", "1", "2", "3", "5"],
    "positive": ["1", "2", "3"],
    "signed": ["-3", "-1", "0", "1", "2", "7"],
    "compare": ["=", "<>", "!=", "<", "<=", ">", ">="],
    "not": ["", "NOT "],
    "part": ["'a'", "','", "'ü'", "' '", "'ab'", "'🙂'"],
    "like": ["'a%'", "'%b'", "'_'", "'%_b%'", "'z_rich'", "'éc%'", "'%'", "''", "'___'"],
    "regex": ["'[a-z]+'", "'^a'", "'b$'", r"'\s'", "'[^a-zA-Z]'", "'(a|ü).'"],
    "field": ["year", "quarter", "month", "week", "day", "dow", "isodow", "doy", "isoyear", "decade"],
    "clock": ["hour", "minute"],
    "unit": ["second", "minute", "hour", "day", "week", "month", "quarter", "year"],
    "span": ["'1 month'", "'13 months'", "'1 year'", "'2 weeks'", "'36 hours'", "'1 day 90 minutes'", "'-1 month'"],
    "zone": ["'Europe/Berlin'", "'America/Los_Angeles'", "'Asia/Kolkata'"],
}

#: For each type, the precedence and template of its forms. `{int}` is any integer expression, and `{int:7}` one with
#: a precedence of at least 7. `{T}` is the type itself, and `{A}` is one random type per template.
FORMS: dict[str, list[tuple[int, str]]] = {
    "int": [
        (SUM, f"{{int:{SUM}}} + {{int:{PRODUCT}}}"),
        (SUM, f"{{int:{SUM}}} - {{int:{PRODUCT}}}"),
        (PRODUCT, f"{{int:{PRODUCT}}} * {{signed}}"),
        (PRODUCT, f"{{int:{PRODUCT}}} % NULLIF({{int}}, 0)"),
        (SIGN, f"-{{int:{ATOM}}}"),
        (SUM, f"{{date:{SUM}}} - {{date:{PRODUCT}}}"),
        (ATOM, "abs({int})"),
        (ATOM, "sign({float})::bigint"),
        (ATOM, "({int} & 255)"),
        (ATOM, "floor({float})::bigint"),
        (ATOM, "ceil({float})::bigint"),
        (ATOM, "trunc({float})::bigint"),
        (ATOM, "CAST({bool} AS BIGINT)"),
        (ATOM, "CAST(CAST({int} AS TEXT) AS BIGINT)"),
        (ATOM, "length({text})"),
        (ATOM, "strpos({text}, {text})"),
        (ATOM, f"position({{part}} IN {{text:{ATOM}}})"),
        (ATOM, "extract({field} FROM {date})"),
        (ATOM, "extract({field} FROM {timestamp})"),
        (ATOM, "date_part('{clock}', {timestamp})"),
        (ATOM, "date_diff('day', {date}, {date})"),
        (ATOM, "date_diff('month', {timestamp}, {timestamp})"),
    ],
    "float": [
        (SUM, f"{{float:{SUM}}} + {{float:{PRODUCT}}}"),
        (SUM, f"{{int:{SUM}}} - {{float:{PRODUCT}}}"),
        (PRODUCT, f"{{float:{PRODUCT}}} * {{signed}}"),
        (PRODUCT, f"{{float:{PRODUCT}}} * 0.5"),
        (PRODUCT, f"{{float:{PRODUCT}}} / 4"),
        (PRODUCT, f"{{int:{PRODUCT}}} / 8"),
        (PRODUCT, f"{{float:{PRODUCT}}} % 3"),
        (SIGN, f"-{{float:{ATOM}}}"),
        (ATOM, "abs({float})"),
        (ATOM, "round({float}, 0)"),
        (ATOM, "CAST({int} AS DOUBLE PRECISION)"),
    ],
    "text": [
        (CONCAT, f"{{text:{CONCAT}}} || {{text:{SUM}}}"),
        (CONCAT, f"{{text:{CONCAT}}} || {{int:{SUM}}}"),
        (ATOM, "concat({text}, {int}, {text})"),
        (ATOM, "concat_ws({part}, {text}, {text})"),
        (ATOM, "upper({text})"),
        (ATOM, "lower({text})"),
        (ATOM, "trim({text})"),
        (ATOM, "ltrim({text}, {part})"),
        (ATOM, "trim(TRAILING {part} FROM {text})"),
        (ATOM, "reverse({text})"),
        (ATOM, "left({text}, {signed})"),
        (ATOM, "right({text}, {signed})"),
        (ATOM, "substr({text}, {positive})"),
        (ATOM, "substring({text} FROM {small} FOR {small})"),
        (ATOM, "replace({text}, {text}, {part})"),
        (ATOM, "translate({text}, 'aü日', 'XÖ')"),
        (ATOM, "repeat({text}, {small})"),
        (ATOM, "lpad({text}, {small}, {part})"),
        (ATOM, "rpad({text}, {small}, {part})"),
        (ATOM, "split_part({text}, {part}, {positive})"),
        (ATOM, "regexp_replace({text}, {regex}, '#')"),
        (ATOM, "regexp_replace({text}, {regex}, '', 'g')"),
        (ATOM, "md5({text})"),
        (ATOM, "CAST({int} AS TEXT)"),
        (ATOM, "CAST({date} AS TEXT)"),
        (ATOM, "strftime({timestamp}, '%Y-%m-%d %H:%M:%S %j %a %b')"),
    ],
    "bool": [
        (OR, f"{{bool:{OR}}} OR {{bool:{AND}}}"),
        (AND, f"{{bool:{AND}}} AND {{bool:{NOT}}}"),
        (NOT, f"NOT {{bool:{NOT}}}"),
        (IS, f"{{A:{COMPARISON}}} IS {{not}}NULL"),
        (IS, f"{{bool:{COMPARISON}}} IS {{not}}TRUE"),
        (IS, f"{{bool:{COMPARISON}}} IS {{not}}FALSE"),
        (IS, f"{{A:{CONCAT}}} IS {{not}}DISTINCT FROM {{A:{CONCAT}}}"),
        (COMPARISON, f"{{A:{CONCAT}}} {{compare}} {{A:{CONCAT}}}"),
        (COMPARISON, f"{{int:{CONCAT}}} {{compare}} {{float:{CONCAT}}}"),
        (COMPARISON, f"{{date:{CONCAT}}} {{compare}} {{timestamp:{CONCAT}}}"),
        (LIKE, f"{{A:{CONCAT}}} {{not}}BETWEEN {{A:{CONCAT}}} AND {{A:{CONCAT}}}"),
        (LIKE, f"{{A:{CONCAT}}} {{not}}IN ({{A}}, {{A}}, {{A}})"),
        (LIKE, f"{{text:{CONCAT}}} {{not}}LIKE {{like}}"),
        (LIKE, f"{{text:{CONCAT}}} {{not}}ILIKE {{like}}"),
        (LIKE, f"{{text:{CONCAT}}} LIKE {{text:{CONCAT}}}"),
        (ATOM, "starts_with({text}, {text})"),
        (ATOM, "regexp_matches({text}, {regex})"),
    ],
    "date": [
        (SUM, f"{{date:{SUM}}} + {{small}}"),
        (SUM, f"{{date:{SUM}}} - {{small}}"),
        (ATOM, "CAST({timestamp} AS DATE)"),
        (ATOM, "last_day({date})"),
    ],
    "timestamp": [
        (SUM, f"{{timestamp:{SUM}}} + INTERVAL {{span}}"),
        (SUM, f"{{timestamp:{SUM}}} - INTERVAL {{span}}"),
        (SUM, f"{{date:{SUM}}} + INTERVAL {{span}}"),
        (SUM, f"{{timestamp:{SUM}}} + {{signed}} * INTERVAL '1 hour'"),
        (SUM, f"{{timestamp:{SUM}}} + (u::timestamp - v::timestamp)"),
        (ATOM, "date_trunc('{unit}', {timestamp})"),
        (ATOM, "time_bucket(INTERVAL '15 minutes', {timestamp})"),
        (ATOM, "CAST({date} AS TIMESTAMP)"),
        (ATOM, "(u::timestamptz AT TIME ZONE {zone})"),
    ],
}
EVERY_TYPE = [
    (ATOM, "CASE WHEN {bool} THEN {T} ELSE {T} END"),
    (ATOM, "CASE {A} WHEN {A} THEN {T} WHEN {A} THEN {T} END"),
    (ATOM, "coalesce({T}, {T})"),
    (ATOM, "nullif({T}, {T})"),
    (ATOM, "greatest({T}, {T})"),
    (ATOM, "least({T}, {T}, {T})"),
]
#: Rounding errors could decide a comparison, so these forms occur only at the root.
INEXACT = [
    "{float} / NULLIF({float}, 0)",
    "sqrt(abs({float}))",
    "ln(abs({float}) + 1)",
    "power({float}, 2)",
    "exp({float} % 5)",
    "atan({float})",
    "extract(epoch FROM {timestamp})",
    "{timestamp} - {timestamp}",
    "CAST({float} AS DECIMAL(18, 3)) * 3 + CAST({int} AS DECIMAL(18, 2))",
]
TYPES = list(FORMS)


@dataclass
class Expression:
    sql: str
    precedence: int
    operands: list[Expression]


class Generator:
    def __init__(self, random: Random) -> None:
        self.random = random

    def any(self, depth: int) -> Expression:
        if self.random.random() < 0.1:
            return self.filled(OR, self.random.choice(INEXACT), depth, at_least=ATOM)
        return self.of(self.random.choice(TYPES), depth)

    def of(self, kind: str, depth: int) -> Expression:
        if depth == 0:
            return Expression(self._leaf(kind), ATOM, [])
        precedence, template = self.random.choice(EVERY_TYPE if self.random.random() < 0.2 else FORMS[kind])
        return self.filled(precedence, template.replace("{T", "{" + kind), depth)

    def filled(self, precedence: int, template: str, depth: int, at_least: int = OR) -> Expression:
        """Replaces the placeholders of a template."""
        operands = []

        def replacement(placeholder: re.Match[str]) -> str:
            if placeholder[1] in CHOICES:
                return self.random.choice(CHOICES[placeholder[1]])
            operand = self.of(placeholder[1], self.random.randrange(depth))
            operands.append(operand)
            return operand.sql if operand.precedence >= int(placeholder[2] or at_least) else f"({operand.sql})"

        template = template.replace("{A", "{" + self.random.choice(TYPES))
        return Expression(re.sub(r"\{(\w+)(?::(\d+))?\}", replacement, template), precedence, operands)

    def _leaf(self, kind: str) -> str:
        choice = self.random.choice
        columns, constant = {
            "int": (["i", "j"], str(self.random.randrange(20))),
            "float": (["x", "y"], f"{self.random.randrange(80) / 4}::double"),
            "text": (["s", "t"], quoted(choice(WORDS))),
            "bool": (["p", "q"], choice(["TRUE", "FALSE", "NULL::boolean"])),
            # JSON has no times, so the server needs the casts.
            "date": (["d::date", "e::date"], f"DATE '{choice(DATES)}'"),
            "timestamp": (["u::timestamp", "v::timestamp"], f"TIMESTAMP '{choice(DATES)} {choice(TIMES)}'"),
        }[kind]
        return choice(columns) if self.random.random() < 0.75 else constant
