"""Compares expressions with PostgreSQL. Each gives its value, is refused, or warns that it differs."""

from __future__ import annotations

import os
import random
from datetime import datetime, timedelta
from typing import Any

from harness import Comparison, Endpoint, both, ours
from psycopg import errors
from psycopg.types.json import Jsonb

DOCUMENTS = """
    CREATE TABLE expr_docs (id INT PRIMARY KEY, doc JSONB, at TIMESTAMP, word TEXT, grid INT[][]);
    INSERT INTO expr_docs VALUES
        (1, '{"n": null}', '2023-12-31 23:30', NULL, '{{1,2},{3,4}}'), (2, '{"n": "x"}', '2024-02-02 00:05', ',', NULL),
        (3, '{"n": 7}', '2024-03-13 12:00', 'b', '{{5,6}}'), (4, '{"b": true}', NULL, '', NULL)
"""
#: These also give their values in a view.
OF_ROWS = r"""
    to_char(at, 'DDth TMMonth HH12 a.m.')
    to_char(id - 1, 'FM99.99') || to_char(id, '99.')
    to_timestamp('2024-05-06 03:10 p.m.', 'YYYY-MM-DD HH12:MI p.m.')
    to_date(id || '-03-04 BC', 'YYYY-MM-DD AD')::date - make_date(-id, 1, 1)
    to_char(make_date(-id, 2, 3), 'YYYY BC CC')
    to_timestamp('2024-05-06 -0' || id, 'YYYY-MM-DD TZH')
    to_date('2024-05-06 23 -05', 'YYYY-MM-DD HH24 TZH')
    doc->'n' <> '"x"'
    NOT (doc->'n' = '7')
    doc->'n' NOT IN ('"x"', 'true')
    doc['n'] = '"x"'
    concat(doc->'n', doc, doc->'b') || concat_ws('-', doc->'n', id)
    encode('\x00ff', 'base64') || encode(sha256('\001'), 'hex')
    encode(repeat('z', 54 + id)::bytea, 'base64')
    jsonb_typeof('{}') || jsonb_typeof('2.5') || jsonb_typeof('"a"')
    array_position(ARRAY['a', NULL, 'b'], word)
    array_remove(ARRAY[id, 2], '1')
    array_prepend('0', array_append(ARRAY[id], '3'))
    array_position('{2,1}', id) + cardinality(array_remove('{1,2}', id))
    array_position(ARRAY['a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'::uuid], 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11')
    nullif(DATE '2024-07-01' + id, TIMESTAMP '2024-07-02 00:00')::text
    string_to_array('a,b', word)
    array_to_string(ARRAY['a', NULL], '-', word)
    CASE WHEN id % 2 = 1 THEN grid || ARRAY[8, 9] END
    CASE WHEN id % 2 = 1 THEN array_cat(ARRAY[8, 9], grid) END
    grid::text[]
    cardinality(grid)
"""
OF_GROUPS = """
    (percentile_cont(ARRAY[0.5, 0.9]) WITHIN GROUP (ORDER BY id))[1]
    percentile_disc(ARRAY[0.5, 0.9]) WITHIN GROUP (ORDER BY word)
    (array_agg(doc->'n' ORDER BY id))[3]::int
    count(doc->'n')
"""
FIELDS = """HH HH12 HH24 MI SS SSSS MS US FF1 FF2 FF4 FF5 AM P.M. BC A.D. CC Y,YYY YYYY YYY YY Y IYYY IYY IY I IW IDDD
    ID MONTH Month MON Mon MM RM DAY Day DY Dy DDD DD D WW W Q J TZ TZH TZM OF""".split()
#: With a suffix, the first two would spell another field.
UNMODIFIED = ["MON", "Mon", "TZ", "TZH", "TZM", "OF"]


def lines(text: str) -> list[str]:
    return [line.strip() for line in text.strip().splitlines()]


def notices(sql: str) -> str:
    found: list[str] = []
    with ours().connect() as connection:
        connection.add_notice_handler(lambda notice: found.append(notice.message_primary or ""))
        connection.execute(sql)
    return " ".join(found)


class Expressions(Comparison):
    @classmethod
    def setUpClass(cls) -> None:
        for endpoint in both():
            endpoint.execute(DOCUMENTS)

    def same_rows(self, sql: str, *parameters: Any) -> None:
        def program(endpoint: Endpoint) -> list[Any]:
            with endpoint.connect(options="-c timezone=UTC") as connection:
                return connection.execute(sql, parameters or None).fetchall()

        with self.subTest(sql[:200]):
            self.same(program)

    def test_a_select_and_a_view_have_the_values_of_postgresql(self) -> None:
        selects = [f"SELECT id, {value} AS v FROM expr_docs" for value in lines(OF_ROWS)]
        selects += [f"SELECT count(*) AS id, {value} AS v FROM expr_docs" for value in lines(OF_GROUPS)]
        for number, select in enumerate(selects):
            self.same_rows(f"{select} ORDER BY 1")
            with self.subTest(select):
                for endpoint in both():
                    endpoint.execute(f"CREATE VIEW expr_{number} AS {select}")
                self.same_rows(f"SELECT * FROM expr_{number} ORDER BY 1")

    def test_json_null_is_a_value(self) -> None:
        self.same_rows("SELECT id FROM expr_docs WHERE NOT (doc->'n' = %s) ORDER BY id", Jsonb("x"))
        self.same_rows("SELECT id FROM expr_docs WHERE jsonb_extract_path(doc, 'n') IS NULL")
        self.same_rows("""SELECT jsonb_typeof('null'), jsonb_extract_path('{"a": [1]}', 'a')""")

    def test_generated_time_templates(self) -> None:
        chance = random.Random(os.environ.get("HSTREAM_TEST_SEED", "1"))
        for _ in range(20):
            time = datetime(1, 1, 1) + timedelta(microseconds=chance.randrange(3000 * 365 * 86_400_000_000))
            fields = [
                chance.choice(["", "", "FM", "TM"])
                + chance.choice([field, field.lower()])
                + chance.choice(["", "", "th", "TH"])
                if field not in UNMODIFIED
                else field
                for field in FIELDS
            ]
            self.same_rows("SELECT to_char(%s::timestamptz, %s)", f"{time}Z", "|".join(["HH24", *fields]))
            for template in ['FMDDth "of" FMRM YYYY A.D. SSSS.FF2', "FXYYYY-DDD HH12:MI:SS.US a.m. TZH:TZM"]:
                self.same_rows(f"SELECT to_timestamp(to_char('{time}Z'::timestamptz, '{template}'), '{template}')")

    def test_forms_without_the_meaning_of_postgresql_are_refused(self) -> None:
        for items in [
            "grid[1:1][2:2]",
            "grid[2][1:1]",
            "string_agg(word::bytea, '')",
            "json_object('{a}', '{b}')",
            "DISTINCT ON (word) word, generate_series(1, 2)",
            "to_date('2024 12', 'YYYY ww')",
            r"""'\142'::"char" """,
        ]:
            with self.subTest(items), self.assertRaisesRegex(errors.Error, "not supported"):
                ours().execute(f"SELECT {items} FROM expr_docs ORDER BY 1")

    def test_documented_differences_warn_unless_the_advice_is_taken(self) -> None:
        for value, warning, advised in [
            ("sqrt(id * 1.5)", "SQRT computes with floats", "sqrt((id * 1.5)::float8)"),
            ("stddev(id)", "STDDEV computes with floats", "stddev(id::float8)"),
            ("id::real / 3", "a REAL is computed with 64 bits", "id::float8 / 3"),
            ("1" * 40, "more than 38 digits", "1.1e39"),
            ("regexp_match(word, 'b|bc')", "the first alternative", "regexp_match(word, 'bc|b')"),
            ("'1'::jsonb || '2'::jsonb", "two JSON scalars", "json_build_array(1, 2)"),
            ("'[null]'::jsonb -> 0", "null is NULL", "('[null]'::jsonb -> 0)::text"),
        ]:
            with self.subTest(value):
                self.assertIn(warning, notices(f"SELECT {value} FROM expr_docs"))
                self.assertEqual(notices(f"SELECT {advised} FROM expr_docs"), "")


class WholeRows(Comparison):
    def test_the_column_of_a_star_can_be_named(self) -> None:
        ours().execute("CREATE STREAM expr_open; INSERT INTO expr_open (a, b) VALUES (9, 'x'), (8, 'y')")
        for rows in ["expr_open t", "(SELECT * FROM expr_open) t", "expr_open t JOIN (VALUES (1)) v(n) ON true"]:
            with self.subTest(rows):
                sql = f"SELECT record, t.record::jsonb, count(*) OVER () FROM {rows} WHERE record->>'a' = '9'"
                self.assertEqual(ours().execute(sql), [('{"a": 9, "b": "x"}', {"a": 9, "b": "x"}, 1)])
                self.assertEqual(notices(sql), "")
        ours().execute("CREATE VIEW expr_counts AS SELECT record->>'b' AS b, count(*) AS n FROM expr_open GROUP BY 1")
        self.assertEqual(ours().execute("SELECT * FROM expr_counts ORDER BY b"), [("x", 1), ("y", 1)])

    def test_a_field_of_that_name_wins(self) -> None:
        ours().execute("CREATE STREAM expr_own; INSERT INTO expr_own (record) VALUES (5)")
        ours().execute("INSERT INTO expr_own (other) VALUES (1)")
        for sql, rows in [
            ("SELECT record FROM expr_own WHERE record > 1", [("5",)]),
            ("SELECT count(record), sum(record), count(*) FILTER (WHERE record IS NULL) FROM expr_own", [(2, 5, 0)]),
            ("SELECT record, count(*) FROM expr_own GROUP BY 1 ORDER BY record::text", [("5", 1), ('{"other": 1}', 1)]),
        ]:
            self.assertEqual(ours().execute(sql), rows, sql)
