"""Compares the functions that turn JSON and arrays into rows, and rows into JSON."""

from __future__ import annotations

from typing import Any

from harness import Comparison, Endpoint, both, ours
from psycopg import errors

TABLES = """
    CREATE TABLE jr (id INT PRIMARY KEY, doc JSONB, price NUMERIC(5, 2), at TIMESTAMPTZ, ns INT[], "Words" TEXT[]);
    INSERT INTO jr VALUES
        (1, '{"list": [1, "a", null, {"k": 2.5}, "[3]"], "z": null, "aa": "k"}', 1.25, '2024-07-01', '{1,2}', '{x}'),
        (2, '{"list": [], "b": {"k": true}, "aa": 5}', NULL, NULL, NULL, '{z,b}'), (3, NULL, 3, NULL, '{}', NULL);
    CREATE TABLE jr_lines (id INT PRIMARY KEY, owner INT);
    INSERT INTO jr_lines VALUES (1, 1), (2, 1), (3, NULL)
"""
SELECTS = """
    * FROM json_array_elements('[1, "a", [2]]')
    * FROM json_array_elements_text('[1, "a", null, [2, true]]') AS e
    * FROM json_each('{"a": 1, "b": "x"}')
    * FROM json_each_text('{"a": null, "b": {"c": 1}}') WITH ORDINALITY e(name)
    * FROM json_object_keys('{"a": 1}'), jsonb_object_keys('{"b": 1}') k
    e, e.value, e->>'k', e::text, jsonb_typeof(e), e IS NULL FROM jr, jsonb_array_elements(doc->'list') e
    id, e.* FROM jr LEFT JOIN LATERAL jsonb_each(doc) WITH ORDINALITY e ON true ORDER BY 1, ordinality
    id, e.value FROM jr LEFT JOIN jsonb_each_text(doc) e ON e.key = 'aa' ORDER BY 1
    e FROM jr JOIN jsonb_array_elements(doc->'list') e ON e->>'k' = '2.5'
    key, count(value) FROM jr CROSS JOIN jsonb_each(doc) GROUP BY key ORDER BY key
    b.* FROM jr, jsonb_each(doc) a, jsonb_each(a.value) b WHERE jsonb_typeof(a.value) = 'object'
    DISTINCT jsonb_object_keys(doc) FROM jr ORDER BY 1
    jsonb_array_elements(doc->'list')->'k', jsonb_array_elements_text(doc->'list'), unnest(ns) FROM jr
    id FROM jr WHERE EXISTS (SELECT 1 FROM jsonb_array_elements(doc->'list') e WHERE e = '"a"')
    (SELECT jsonb_object_agg(key, value) FROM jsonb_each(doc) WHERE key <> 'list') FROM jr ORDER BY id
    * FROM jr, jsonb_array_elements(doc)
    * FROM jr, jsonb_each(doc->'list')
    doc ?| '{z,c}', doc ?& ARRAY['aa', 'b', NULL], doc ?| "Words", doc ?& '{}' FROM jr ORDER BY id
    doc->'list' ?| '{a}', doc->'aa' ?& '{k}', doc->'aa' ? 'k', doc->'z' ? 'k' FROM jr ORDER BY id
    doc->'aa' @> '"k"', doc->'list' @> '"a"'::jsonb, doc->'list' @> '"1"'::jsonb FROM jr ORDER BY id
    row_to_json(jr), to_jsonb(jr.*) - 'doc', json_build_object('row', jr), array_to_json(ns) FROM jr ORDER BY id
    json_agg(t ORDER BY id), jsonb_object_agg(id, t) FROM (SELECT id, price AS Cost FROM jr) t
    coalesce(json_agg(t), '[]') FROM jr t WHERE id > 5
    array_to_json(array_agg(row_to_json(l) ORDER BY id)), to_json(array_agg(l ORDER BY -id)) FROM jr_lines l
    json_agg(g) FROM generate_series(1, 2) g(n)
    jr.id, json_agg(l.* ORDER BY l.id) FROM jr LEFT JOIN jr_lines l ON owner = jr.id GROUP BY 1 ORDER BY 1
    (SELECT json_agg(l ORDER BY l.id) FROM jr_lines l WHERE owner = jr.id) FROM jr ORDER BY id
    json_agg(id ORDER BY id) FROM jr id
    * FROM unnest(ARRAY[1, 2], ARRAY['a']) WITH ORDINALITY
    id, u.* FROM jr, unnest(ns, "Words") WITH ORDINALITY u(n, word, place) ORDER BY id, place
    id, word FROM jr RIGHT JOIN unnest(ARRAY[1, 7], ARRAY['a', 'b']) u(id, word) USING (id) ORDER BY id
"""


class JsonRows(Comparison):
    @classmethod
    def setUpClass(cls) -> None:
        for endpoint in both():
            endpoint.execute(TABLES)

    def same_result(self, sql: str, *parameters: Any) -> None:
        def program(endpoint: Endpoint) -> Any:
            with endpoint.connect() as connection:
                try:
                    cursor = connection.execute(sql, parameters or None)
                except errors.InvalidParameterValue as error:
                    return error.sqlstate
                return [column.name for column in cursor.description or []], cursor.fetchall()

        with self.subTest(sql):
            self.same(program)

    def test_names_and_values(self) -> None:
        for select in SELECTS.strip().splitlines():
            self.same_result(f"SELECT {select}")
        self.same_result("SELECT * FROM jsonb_array_elements(%s) e WHERE e ?| %s", '[{"a": 1}, 2]', ["a"])

    def test_an_undeclared_stream(self) -> None:
        ours().execute("CREATE STREAM jr_open; INSERT INTO jr_open (t, list) VALUES (1, ARRAY[5])")
        for select, rows in [
            ("e FROM jr_open, jsonb_array_elements(list) e", [(5,)]),
            ("jsonb_object_keys(record) FROM jr_open WHERE record ?& '{t}'", [("t",), ("list",)]),
            ("json_agg(t), json_agg(t.*) FROM jr_open t", [([1], [{"t": 1, "list": [5]}])]),
        ]:
            self.assertEqual(ours().execute(f"SELECT {select}"), rows, select)

    def test_refusals_name_an_alternative(self) -> None:
        for sql, advice in [
            ("INSERT INTO jr SELECT 9, * FROM jsonb_array_elements('[null]')", "NULLIF"),
            ("SELECT jsonb_each(doc) FROM jr", "only in FROM"),
            ("CREATE VIEW jr_view AS SELECT id, e FROM jr, jsonb_array_elements(doc) e", "UNNEST"),
            ("CREATE VIEW jr_view AS SELECT json_agg(jr) AS a FROM jr", "JSON_BUILD_OBJECT"),
            ("CREATE VIEW jr_view AS SELECT id FROM jr WHERE doc ?| '{a}'", "by OR"),
        ]:
            with self.subTest(sql), self.assertRaisesRegex(errors.FeatureNotSupported, advice):
                ours().execute(sql)
