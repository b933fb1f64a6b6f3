"""The SQLSTATE of each kind of error."""

from __future__ import annotations

import json
import re
import unittest
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import psycopg
from harness import both, ours
from test_describe import SETUP, failure, outcome

#: Those of class 42 are reported when the statement is prepared.
ERRORS = {
    "42P01": [
        "SELECT * FROM absent",
        "INSERT INTO absent VALUES (1, 2)",
        "DELETE FROM absent",
        "SELECT x.id FROM errs",
        "SELECT errs.id FROM errs t",
        "SELECT * FROM pg_catalog.absent",
    ],
    "42703": [
        "SELECT absent FROM errs",
        "SELECT absent",
        "UPDATE errs SET absent = 1",
        "INSERT INTO errs (id) VALUES (absent)",
        "SELECT * FROM (VALUES (absent)) v",
    ],
    "42702": ["SELECT id FROM errs a, errs b"],
    "42701": ["INSERT INTO errs (id, id) VALUES (1, 1)"],
    "42712": ["SELECT 1 FROM errs, errs", "WITH a AS (SELECT 1), a AS (SELECT 2) SELECT 1"],
    "42704": ["SELECT 1::absent", "SELECT rank() OVER absent FROM errs"],
    "42803": [
        "SELECT id, count(*) FROM errs",
        "SELECT 1 FROM errs WHERE count(*) > 1",
        "SELECT sum(sum(id)) FROM errs",
    ],
    "42P20": [
        "SELECT 1 FROM errs WHERE rank() OVER () > 1",
        "SELECT sum(rank() OVER ()) OVER () FROM errs",
        "SELECT 1 FROM errs GROUP BY rank() OVER ()",
    ],
    "42P10": [
        "SELECT id FROM errs ORDER BY 2",
        "SELECT DISTINCT id FROM errs ORDER BY big",
        "SELECT DISTINCT ON (id) id FROM errs ORDER BY big",
    ],
    "42804": [
        "SELECT 1 FROM errs WHERE id",
        "SELECT coalesce(id, ok) FROM errs",
        "SELECT NOT id FROM errs",
        "UPDATE errs SET big = ok",
    ],
    "42846": ["SELECT ok::date FROM errs"],
    "42883": [
        "SELECT absent()",
        "SELECT id = ok FROM errs",
        "SELECT upper(id) FROM errs",
        "SELECT sum(ok) FROM errs",
        "SELECT ok + id FROM errs",
        "SELECT abs(1, 2)",
        "SELECT replace('a')",
    ],
    "42P18": ["SELECT $2::int"],
    "42601": ["SELECT 1 +"],
    "21000": ["SELECT (SELECT id FROM errs)"],
    "22012": ["SELECT 1 / 0", "SELECT 1 / (id - 1) FROM errs"],
    "22003": [
        "SELECT id + 2147483647 FROM errs",
        "SELECT '99999'::int2",
        "UPDATE errs SET price = 1e9",
        "SELECT 1e300::float8 * 1e300::float8",
        "SELECT 1000::numeric(2)",
    ],
    "22P02": [
        "SELECT name::int FROM errs",
        "SELECT 1 FROM errs WHERE id = 'a'",
        "SELECT '{'::jsonb",
        "UPDATE errs SET big = 'a'",
    ],
    "22007": [
        "SELECT 'a'::date",
        "SELECT 1 FROM errs WHERE at > 'a'",
        "SELECT 'a'::interval",
        "SELECT 'a'::time",
        "UPDATE errs SET day = 'a'",
        "UPDATE errs SET at = 'a'",
        "INSERT INTO errs_log (n, span) VALUES (1, 'a')",
    ],
    "22001": ["UPDATE errs SET name = 'abcdef'", "INSERT INTO errs_log (n, letter) VALUES (1, 'ab')"],
    "2201B": ["SELECT 'a' ~ '('"],
    "2201W": ["SELECT 1 LIMIT -1"],
    "23502": ["INSERT INTO errs_log (n) VALUES (NULL)"],
    "2201X": ["SELECT 1 OFFSET -1"],
    "2201F": ["SELECT sqrt(-1)"],
}

#: These run as simple queries.
LATE_ERRORS = {
    "42P01": ["SELECT 'absent'::regclass"],
    "42704": ["SELECT 'absent'::regtype", "SELECT 'absent'::regrole", "SELECT current_setting('absent')"],
    "42883": ["SELECT 'absent'::regproc"],
    "3F000": ["SELECT 'absent'::regnamespace"],
    "22023": ["SELECT has_table_privilege('errs', 'absent')"],
    "42P10": ["INSERT INTO errs (id, name) VALUES (1, 'a') ON CONFLICT (big) DO NOTHING"],
    "42P02": ["SELECT $1"],
}

#: PostgreSQL accepts these, or has another code.
OWN_ERRORS = {
    "42703": ["SELECT @absent FROM errs_log"],
    "42P01": ["DELETE FROM errs_log"],
    "42P02": ["CREATE VIEW unbound AS SELECT id FROM errs WHERE id = $1"],
    "42P20": ["SELECT rank() OVER () AS r FROM errs WHERE r = 1"],
    "42701": ["SELECT * FROM (SELECT 1, 2) t (a, a)"],
    "22000": ["SELECT ln(-1)"],
    "22003": [
        "SELECT repeat('9', 39)::numeric",
        "SELECT repeat('9', 38)::numeric * 100",
        "SELECT sum(repeat('9', 38)::numeric) FROM errs",
    ],
    "0A000": ["CREATE UNIQUE INDEX ON errs (big)", "SELECT abs(*)", "UPDATE errs SET name = current_user"],
}

#: The message of each statement quotes the text that replaces `{}`.
QUOTING = [
    "SELECT '{}'::int",
    "SELECT ('{}' || name)::date FROM errs",
    "UPDATE errs SET name = '{}'",
    "SELECT current_setting('{}')",
    "SELECT 1 AS a '{}'",
    'SELECT "{}" FROM errs',
    'SELECT "{0}", count(*) FROM (SELECT id AS "{0}" FROM errs) t',
]


def simple(session: psycopg.Connection[Any], sql: str) -> str:
    return failure(session.pgconn.exec_(sql.encode()))


def cases(errors: dict[str, list[str]]) -> list[tuple[str, str]]:
    return [(code, sql) for code, statements in errors.items() for sql in statements]


class Errors(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        for endpoint in both():
            endpoint.execute(SETUP.replace("typed", "errs"))
            endpoint.execute("CREATE TABLE errs_log (n INT NOT NULL, span INTERVAL, letter CHAR(1))")

    def setUp(self) -> None:
        self.ours, self.theirs = (endpoint.connect() for endpoint in both())
        self.addCleanup(self.ours.close)
        self.addCleanup(self.theirs.close)

    def test_each_kind_has_its_code(self) -> None:
        for code, sql in cases(ERRORS):
            step = 0 if code.startswith("42") else -1
            with self.subTest(sql):
                self.assertEqual([code, code], [outcome(one, sql)[step] for one in (self.theirs, self.ours)])
        for errors, sessions in [(LATE_ERRORS, [self.theirs, self.ours]), (OWN_ERRORS, [self.ours])]:
            for code, sql in cases(errors):
                with self.subTest(sql):
                    self.assertEqual({code}, {simple(session, sql) for session in sessions})

    def test_a_value_or_a_name_does_not_select_the_code(self) -> None:
        for sql in QUOTING:
            code = simple(self.theirs, sql.format("harmless"))
            for text in ["division by zero", "there is no table x", "x is not supported", "x (STRING) is not a TIME"]:
                with self.subTest(sql.format(text)):
                    self.assertEqual(code, simple(self.ours, sql.format(text)))

    def test_rest_has_the_code_and_the_position(self) -> None:
        server = ours().server
        assert server
        for sql, expected in [
            ("SELECT id,\n  absent FROM errs", ["42703", {"line": 2, "column": 3}]),
            ("INSERT INTO errs (id, name) VALUES (1, 'a')", ["23505", None]),
        ]:
            with self.assertRaises(HTTPError) as refusal:
                urlopen(re.findall(r"http://\S+/", server.log)[0] + "v1/sql", sql.encode())
            body = json.load(refusal.exception)
            self.assertEqual([body["sqlstate"], body.get("position")], expected)
