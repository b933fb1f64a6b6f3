"""The types and names of prepared statements, their results, and the SQLSTATE of their errors."""

from __future__ import annotations

from typing import Any, Sequence

import psycopg
from harness import Comparison, both, ours
from psycopg.pq import DiagnosticField

SETUP = """
CREATE TABLE typed (id INT PRIMARY KEY, big BIGINT, name VARCHAR(5) NOT NULL, price NUMERIC(8, 2), ratio FLOAT8,
    ok BOOL, at TIMESTAMPTZ, day DATE, doc JSONB, tags TEXT[]);
INSERT INTO typed VALUES (1, 10, 'a', 1.50, 0.5, TRUE, '2024-01-02 03:04:05Z', '2024-01-02', '{"k": 1}', '{x,y}'),
    (2, 20, 'b', NULL, NULL, FALSE, NULL, NULL, NULL, NULL)
"""

#: Each statement, and the text of its values.
PARAMETERS: list[tuple[str | None, ...]] = [
    ("SELECT * FROM typed WHERE id = $1", "1"),
    ("SELECT id FROM typed WHERE id = $1", None),
    ("SELECT id FROM typed WHERE $1 = name AND price > $2 AND at BETWEEN $3 AND now()", "a", "1.499", "2024-01-01"),
    ("SELECT id FROM typed WHERE big IN ($1, $2) AND id = ANY($3) AND $4 = ANY(tags)", "10", None, "{1,2}", "x"),
    ("SELECT id FROM typed WHERE $1 AND (id, big) > ($2, $3) AND name LIKE $4 || '%'", "t", "1", "10", "b"),
    ("SELECT id FROM typed WHERE $1::int IS NULL OR id = $1 ORDER BY id LIMIT $2 OFFSET $3", None, "1", "1"),
    ("SELECT id FROM typed WHERE doc @> $1 AND doc ->> $2 = $3 AND tags && $4", '{"k": 1}', "k", "1", "{y}"),
    ("SELECT id FROM typed t WHERE EXISTS (SELECT 1 FROM typed WHERE id = t.id + $1)", "1"),
    ("SELECT $1, 7 / $2, 7 / $3::float8, $4::jsonb, $5::numeric(4, 1)", "a", "2", "2", '"1"', "1.25"),
    ("SELECT doc -> 'k', doc || $1, jsonb_set(doc, '{k}', $2) FROM typed WHERE doc -> 'k' = $3", "{}", '"5"', "1"),
    ("SELECT at + $1, at - $2, $3 * INTERVAL '1 hour' FROM typed WHERE id = 1", "1 day", "2024-01-01", "1.5"),
    ("SELECT coalesce(price, $1), CASE WHEN $2 THEN big ELSE $3 END FROM typed ORDER BY id", "2.5", "f", "3"),
    ("SELECT left($1, $2), sqrt($3), round(price, $4), tags[$2] FROM typed WHERE id = 1", "abc", "2", "4", "1"),
    ("SELECT date_trunc($1, at), count(*) FROM typed GROUP BY 1 HAVING count(*) > $2 ORDER BY 1", "day", "0"),
    ("SELECT string_agg(name, $1 ORDER BY id), percentile_cont($2) WITHIN GROUP (ORDER BY id) FROM typed", "-", ".5"),
    ("SELECT lag(big, $1, $2) OVER (ORDER BY id) FROM typed ORDER BY id", "1", "0"),
    ("SELECT id FROM typed UNION ALL SELECT $1 ORDER BY 1", "7"),
    ("SELECT * FROM unnest($1::bigint[]) u, generate_series(1, $2) g ORDER BY 2", "{5}", "2"),
    ("SELECT * FROM (VALUES ($1::int, $2), ($3, 'b')) v (a, b) ORDER BY a", "1", "a", "2"),
    ("INSERT INTO typed (id, name, price, doc) VALUES ($1 + 1, $2, $3, $4) RETURNING *", "2", "c", "1.005", '"1"'),
    ("INSERT INTO typed (id, name) VALUES ($1, 'd') ON CONFLICT (id) DO UPDATE SET big = $2 RETURNING big", "3", "4"),
    ("INSERT INTO typed (id, name, day) SELECT $1, name, $2 FROM typed WHERE id = $3", "4", "2024-03-04", "3"),
    ("UPDATE typed SET big = big + $1, tags = $2 WHERE id = $3 RETURNING big * $1, tags AS T", "2", "{z}", "3"),
    ("DELETE FROM typed WHERE id IN (SELECT id FROM typed WHERE name = $1)", "c"),
]

NAMES = [
    "SELECT NULL, NULL, 1 + 1, 1.5, 'a', TRUE, 1 AS One, 2 \"Two\", '1'::int8, DATE '2024-01-02', ARRAY[1]",
    "SELECT ID, id::text, upper(name), trim(name), extract(day FROM at), CASE WHEN ok THEN 1 END FROM typed ORDER BY 1",
    "SELECT count(*), sum(id), sum(big), min(day), array_agg(id ORDER BY id), bool_or(ok) FROM typed",
    "SELECT *, 1 AS id FROM typed a JOIN typed b ON a.id = b.id WHERE a.id = 1",
    "SELECT count, N, s.* FROM (SELECT count(*), max(id) AS N, 1, 2 FROM typed) s",
    "SELECT (SELECT max(id) FROM typed), EXISTS (SELECT 1), ARRAY(SELECT 1) UNION SELECT 0, FALSE, NULL ORDER BY 1",
]


def failure(result: Any) -> str:
    return (result.error_field(DiagnosticField.SQLSTATE) or b"").decode()


def execute(session: psycopg.Connection[Any], values: Sequence[str | None] = (), name: bytes = b"") -> Any:
    result = session.pgconn.exec_prepared(name, [None if value is None else value.encode() for value in values])
    rows = [[result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples)]
    return failure(result) or rows


def prepare(session: psycopg.Connection[Any], sql: str, name: bytes = b"") -> Any:
    """Returns the types of the parameters and the columns, or else the SQLSTATE."""
    code = failure(session.pgconn.prepare(name, sql.encode()))
    if code:
        return code
    result: Any = session.pgconn.describe_prepared(name)

    def named(oid: int) -> str:
        known = psycopg.postgres.types[oid]
        return known.name + ("" if known.oid == oid else "[]")

    columns = [f"{result.fname(index).decode()} {named(result.ftype(index))}" for index in range(result.nfields)]
    return [named(result.param_type(index)) for index in range(result.nparams)], columns


def outcome(session: psycopg.Connection[Any], sql: Any, *values: str | None) -> list[Any]:
    """Returns the results of the steps up to the first error."""
    described = prepare(session, sql)
    return [described] if isinstance(described, str) else [described, execute(session, values)]


class Descriptions(Comparison):
    @classmethod
    def setUpClass(cls) -> None:
        for endpoint in both():
            endpoint.execute(SETUP)

    def setUp(self) -> None:
        self.ours, self.theirs = (endpoint.connect() for endpoint in both())
        self.addCleanup(self.ours.close)
        self.addCleanup(self.theirs.close)

    def test_types_names_and_rows(self) -> None:
        for case in PARAMETERS + [(sql,) for sql in NAMES]:
            with self.subTest(case[0]):
                expected = outcome(self.theirs, *case)
                self.assertIsInstance(expected[-1], list)
                self.assertEqual(expected, outcome(self.ours, *case))

    def test_a_statement_fails_only_if_its_own_columns_change(self) -> None:
        for session in (self.theirs, self.ours):
            session.execute("CREATE TABLE altered (id INT PRIMARY KEY); INSERT INTO altered VALUES (1), (2)")
            prepare(session, "SELECT * FROM altered WHERE id = $1", b"all")
            prepare(session, "SELECT id FROM altered WHERE id = $1", b"one")
            self.assertEqual([[[b"1"]], [[b"2"]]], [execute(session, [key], b"all") for key in "12"])
            session.execute("ALTER TABLE altered ADD COLUMN more INT")
            self.assertEqual(["0A000", [[b"2"]]], [execute(session, ["2"], name) for name in (b"all", b"one")])
            session.execute("DROP TABLE altered")
            self.assertEqual("42P01", execute(session, ["2"], b"one"))

    def test_undeclared_fields_get_their_types_from_the_definitions_of_views(self) -> None:
        ours().execute("""
            CREATE STREAM loose;
            CREATE VIEW loose_sums AS SELECT k, COUNT(*) AS n, SUM(v) AS total FROM loose GROUP BY k;
            CREATE VIEW loose_top AS SELECT n, MAX(total) AS top FROM (SELECT * FROM loose_sums) s GROUP BY n;
            INSERT INTO loose (k, v) VALUES ('a', 1), ('a', 1.5)
        """)
        for case, parameters, columns, row in [
            (("SELECT * FROM loose WHERE v = $1", "1"), ["text"], ["record jsonb"], [b'{"k": "a", "v": 1}']),
            (
                ("SELECT k, total FROM loose_sums WHERE n = $1", "2"),
                ["int8"],
                ["k text", "total numeric"],
                [b"a", b"2.5"],
            ),
            (("SELECT * FROM loose_top WHERE top > $1", "2"), ["numeric"], ["n int8", "top numeric"], [b"2", b"2.5"]),
        ]:
            self.assertEqual([(parameters, columns), [row]], outcome(self.ours, *case))
        changes = "SELECT k, COUNT(*) FROM loose GROUP BY k EMIT CHANGES WITH (CHANGE_COLUMN = 'op')"
        self.assertEqual(([], ["k text", "count int8", "op text"]), prepare(self.ours, changes))
