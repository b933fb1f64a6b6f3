"""The SQL forms that only the PostgreSQL port accepts."""

from __future__ import annotations

from functools import partial
from typing import Any

import psycopg
from harness import Comparison, Endpoint, both, ours

SETUP = r"""
CREATE TABLE Forms (id INT PRIMARY KEY, name TEXT, tags TEXT[], doc JSONB);
INSERT INTO FORMS VALUES (1, 'a', '{a,"b c"}', '{"k": [5, 6]}'), (2, 'b c', NULL, NULL), (3, 'C', '{}', '{}');
INSERT INTO forms SELECT 4, 'd', '{"x\n",y}';
UPDATE Forms F SET tags = '{z,"1,2",NULL}' WHERE F.id IN (SELECT MAX(id) FROM FORMS);
CREATE VIEW Forms_Names AS SELECT id, pg_catalog.upper(Forms.name) || $x$'$x$ AS name, doc -> 'k'::text AS k,
doc -> 'k'::varchar ->> 1::int AS item FROM Public.Forms;
CREATE TABLE jdoc (id INT PRIMARY KEY, doc JSONB, at TIMESTAMP, label TEXT);
INSERT INTO jdoc VALUES (1, '{"z": null, "s": "12", "b": true, "a": [1, 0.12345678901234567891]}',
'2020-01-01 10:00:00.5', '$numberLong'), (2, '{}', '1999-01-01 10:00:00.5', 'a');
CREATE VIEW jdoc_true AS SELECT id, doc -> 'a' ->> -2 AS item FROM jdoc WHERE doc ->> 'b' = 'true'
"""

SPELLINGS = r"""
SELECT * FROM "forms" ORDER BY name COLLATE "C" DESC
SELECT * FROM "forms_names" ORDER BY id
WITH Few AS (SELECT id FROM Forms) SELECT FEW.id FROM FEW ORDER BY 1
SELECT pg_catalog.count(*), 1::pg_catalog.int8, CAST(2 AS pg_catalog.text) FROM forms
SELECT E'\x41\101\u00e9\U0001F600\xc3\xa9\47\134n', $a$x'$$y$a$ /* a /* ' */ c */, 1
SELECT text 'a', int4 '1', bool 't', uuid 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'
SELECT '{ a b ,"NULL",null,"x\"y\n",\,,""}'::text[], '{{a,b},{c,d}}'::text[][], 'b c' = ANY('{a,"b c"}')
SELECT 2 OPERATOR(*) 3 + 1, name OPERATOR(pg_catalog.~) '^a', name ~~ 'b_c', name !~~* 'c' FROM forms ORDER BY id
SELECT doc -> 'k'::text ->> 1::int, doc ? ('k') FROM forms ORDER BY id
VALUES (1, 'a'), (2, 'b') ORDER BY 1 DESC
SELECT id FROM forms WHERE id IN (VALUES (1), (3)) UNION VALUES (7) ORDER BY 1
SELECT EXISTS (SELECT FROM forms WHERE id = 9)
SELECT 1 WHERE NOT EXISTS (SELECT FROM forms WHERE id = 9)
SELECT 1 WHERE 2 IN (SELECT id FROM forms)
SELECT id FROM forms ORDER BY 1 + 1, id LIMIT '2'
SELECT '2024-01-01 10:00+02'::timestamp, DATE '2024-01-15T00:00+01:00', '10:00-02'::time, '{2024-01-15 +01}'::date[]
SELECT TIMESTAMP '2024-01-01' = '2024-01-01 00:00+02', to_timestamp(0) = '1970-01-01 02:00+02'
TABLE Forms ORDER BY id FETCH FIRST ROW ONLY
SELECT f.id FROM ONLY forms f JOIN (TABLE ONLY forms) g USING (id) ORDER BY 1 OFFSET 1 FETCH NEXT ROWS ONLY
SELECT doc::text, (doc -> 'k')::text, '"12"'::json::jsonb::text, to_jsonb(name)::text FROM forms ORDER BY id
"""

VALUES = """
SELECT doc -> 'z' IS NULL, jsonb_typeof(doc #> '{z}'), (doc -> 'z')::text, doc ->> 'z' FROM jdoc ORDER BY id
SELECT doc -> 'z' = 'null', doc -> 's' <> 'null'::jsonb, COALESCE(NULLIF(doc -> 'z', 'null'), '1') FROM jdoc ORDER BY id
SELECT jsonb_set(doc, '{s}', 'null'::jsonb), jsonb_set(doc, '{s}', doc -> 'z') FROM jdoc ORDER BY id
SELECT jsonb_set(doc, '{z}', doc -> 's'), (doc || '{"n": 1.00000000000000000001}') ->> 'n' FROM jdoc ORDER BY id
SELECT doc ->> 'b', doc ->> 'a', doc #>> '{a,-1}', doc @> '{"a": [0.123456789012345678910]}' FROM jdoc ORDER BY id
SELECT to_jsonb(at), to_jsonb(ARRAY[at]), jsonb_build_object('a', at::timestamptz) ->> 'a' FROM jdoc ORDER BY id
SELECT jsonb_agg(at ORDER BY id)::text, jsonb_build_array(1.5) = '[1.5]', jsonb_typeof('[null]'::jsonb -> 0) FROM jdoc
SELECT * FROM jdoc_true
SELECT doc - 'a', (doc - 'a' - 'b')::text FROM jdoc ORDER BY id
SELECT at::timestamp(0), at::time(0), '2020-01-01 23:59:59.996'::timestamptz(2) FROM jdoc ORDER BY id
INSERT INTO jdoc VALUES (3, '["1"]'::jsonb -> 0), (4, jsonb '"1"'), (5, jsonb_build_array(1 / 2)) RETURNING doc
"""

SET_FUNCTIONS = """
SELECT id, unnest(tags), generate_subscripts(tags, 1), generate_series(1, id) FROM forms ORDER BY 1, 4, 3
SELECT unnest(ARRAY[1.50, 2]), generate_series(TIMESTAMP '2024-01-01', '2024-01-03', '1 day') ORDER BY 2
SELECT upper(unnest(tags)) FROM forms ORDER BY 1
SELECT generate_series(1, (SELECT MAX(id) FROM forms)) * 2 ORDER BY 1
SELECT unnest(tags), count(*) FROM forms GROUP BY unnest(tags) ORDER BY 1
SELECT (information_schema._pg_expandarray(tags)).n FROM forms ORDER BY 1
SELECT id, u, u.u FROM forms, upper(name) u ORDER BY 1
SELECT * FROM lower(NULL::text), regexp_split_to_table('a,b', ',') WITH ORDINALITY ORDER BY 3
SELECT s[i] FROM string_to_array('a,b', ',') s, LATERAL generate_subscripts(s, 1) i ORDER BY 1
SELECT id, w FROM forms LEFT JOIN string_to_table('a,C', ',') w ON w = name ORDER BY 1
SELECT x, unnest('{{a},{b}}'::text[][]) FROM unnest(ARRAY[ARRAY[1, 2], ARRAY[3, 4]]) x ORDER BY 1, 2
SELECT x.x FROM unnest(ARRAY[1, 2]) x ORDER BY 1
SELECT * FROM unnest(ARRAY[1, 2], '{a}'::text[], ARRAY(SELECT MAX(id) FROM forms)) AS t(x, y, z) ORDER BY 1
"""


def result(sql: str, endpoint: Endpoint) -> Any:
    with endpoint.connect() as connection:
        cursor = connection.execute(sql)
        return [(column.name, column.type_code) for column in cursor.description or []], cursor.fetchall()


class Syntax(Comparison):
    @classmethod
    def setUpClass(cls) -> None:
        for endpoint in both():
            endpoint.execute(SETUP)

    def compare(self, statements: str) -> None:
        for sql in statements.strip().splitlines():
            with self.subTest(sql):
                self.same(partial(result, sql))

    def test_spellings(self) -> None:
        self.compare(SPELLINGS)

    def test_json_and_precisions(self) -> None:
        self.compare(VALUES)

    def test_set_functions(self) -> None:
        self.compare(SET_FUNCTIONS)

    def test_forms_that_would_give_another_result_are_refused(self) -> None:
        for sql in [
            "SELECT unnest(tags), row_number() OVER (ORDER BY id) FROM forms",
            "SELECT count(unnest(tags)) FROM forms",
            "SELECT CASE WHEN id = 1 THEN unnest(tags) END FROM forms",
            'SELECT name FROM forms ORDER BY name COLLATE "de_DE"',
            "CREATE VIEW forms_bad AS SELECT id, '2024-01-01 10:00+02'::timestamp AS a FROM forms",
            "CREATE VIEW forms_bad AS SELECT id, doc::text AS a FROM forms",
            "CREATE TABLE forms_bad (id INT PRIMARY KEY, a BYTEA DEFAULT 'abcd')",
            "ALTER TABLE forms ADD COLUMN a BYTEA DEFAULT 'abcd'",
            """UPDATE forms SET doc = '{"$numberLong": "5"}'""",
            """UPDATE forms SET doc = doc || '{"a": {"$numberLong": "5"}}'""",
            """SELECT ('{"$numberLong": "' || id || '"}')::jsonb FROM forms""",
            "UPDATE jdoc SET doc = 'null'",
            "UPDATE jdoc SET doc = doc -> 'z'",
            "INSERT INTO jdoc SELECT 9, doc -> 'z' FROM jdoc WHERE id = 1",
            "SELECT 'null'::jsonb",
            "SELECT COALESCE(doc -> 'z', '1') FROM jdoc",
            "SELECT jsonb_build_object(label, '5') FROM jdoc WHERE id = 1",
            "SELECT jsonb_object_agg(label, '5') FROM jdoc WHERE id = 1",
            "SELECT jsonb_set('{}', ARRAY[label], doc -> 's') FROM jdoc WHERE id = 1",
            """SELECT '{"$numberLong": "5", "a": 1}'::jsonb - 'a'""",
            """SELECT jsonb_strip_nulls('[{"$numberLong": "5", "a": null}]')""",
            "SELECT x'1F'",
            "SELECT INTERVAL '1.66' SECOND(1)",
            "SELECT '25 hours'::interval day",
            "CREATE TABLE forms_bad (id INT PRIMARY KEY, a TIMESTAMP(0))",
            "CREATE VIEW forms_bad AS SELECT id, at::timestamp(0) AS a FROM jdoc",
            "CREATE VIEW forms_bad AS SELECT id, to_jsonb(at) AS a FROM jdoc",
            "CREATE VIEW forms_bad AS SELECT id FROM jdoc WHERE doc -> 'z' = 'null'",
        ]:
            with self.subTest(sql), self.assertRaises(psycopg.errors.FeatureNotSupported):
                ours().execute(sql)

    def test_a_date_has_the_order_of_its_session(self) -> None:
        for order in ["MDY", "DMY", "YMD"]:
            script = f"SET DateStyle = {order}; SELECT '01-02-03'::date, '{{01/02/03 4:05 PM}}'::timestamp[];"
            self.same(lambda endpoint, script=script: endpoint.psql(script))

    def test_times_of_a_long_insert(self) -> None:
        rows = ",".join(f"({id}, '2024-01-01 10:00+02', now(){' ' * 20_000})" for id in range(4))
        for endpoint in both():
            endpoint.execute("CREATE TABLE forms_times (id INT PRIMARY KEY, a TIMESTAMP, b TIMESTAMPTZ)")
            endpoint.execute(f"INSERT INTO forms_times VALUES {rows}")
        self.compare("SELECT MAX(a), COUNT(DISTINCT b) FROM forms_times")

    def test_new_columns_are_folded(self) -> None:
        for endpoint in both():
            endpoint.execute("""
                CREATE TABLE forms_case (UserName TEXT, "Kept" INT, PRIMARY KEY (UserName));
                ALTER TABLE forms_case ADD COLUMN Added INT;
                CREATE VIEW forms_cases (Who) AS SELECT UserName, Added AS Two, 3 AS "Three" FROM forms_case""")
        self.compare("""
            SELECT *, UserName FROM forms_case
            SELECT *, Two FROM forms_cases, (SELECT 1) AS t(One)
            SELECT column_name::text FROM information_schema.columns WHERE table_name LIKE 'forms_case%' ORDER BY 1""")

    def test_fields_of_records_keep_their_case(self) -> None:
        ours().execute("CREATE STREAM Forms_Events; INSERT INTO FORMS_EVENTS (userId) VALUES ('a')")
        self.assertEqual(ours().execute('SELECT E.userId, userid FROM "forms_events" e'), [("a", None)])
