"""Changes of rows: counts and errors beside PostgreSQL's, shared appends, and what a failure leaves stored."""

from __future__ import annotations

import re
from contextlib import closing
from tempfile import NamedTemporaryFile
from typing import Any, Sequence
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import psycopg
from harness import Comparison, Endpoint, ours, started
from psycopg import errors
from server import poll

Session = psycopg.Connection
TABLE = "CREATE TABLE {} (k INT PRIMARY KEY, n INT NOT NULL DEFAULT 7, v VARCHAR(5))"


def create_stream(endpoint: Endpoint, definition: str) -> None:
    endpoint.execute(f"CREATE {'STREAM' if endpoint.server else 'TABLE'} {definition}")


def outcome(session: Session[Any], sql: str, data: str | None = None) -> Any:
    """The tag and the rows of a statement, or its SQLSTATE. `data` is the input of a COPY."""
    try:
        cursor = session.execute(sql) if data is None else copy(session, sql, data)
    except psycopg.Error as error:
        return sql[:80], error.sqlstate
    return sql[:80], cursor.statusmessage, sorted(cursor.fetchall(), key=str) if cursor.description else None


def copy(session: Session[Any], sql: str, data: str) -> psycopg.Cursor[Any]:
    cursor = session.cursor()
    with cursor.copy(sql) as target:
        target.write(data)
    return cursor


def each_outcome(session: Session[Any], sql: str, sets: Sequence[Any]) -> list[Any]:
    cursor = session.cursor()
    cursor.executemany(sql, sets, returning=True)
    return [(one.statusmessage, one.description and one.fetchall()) for one in cursor.results()]


class Writes(Comparison):
    def test_statements_have_true_counts_and_the_same_errors(self) -> None:
        statements = """
            INSERT INTO w_t (k) VALUES (1), (2), (3) RETURNING *
            INSERT INTO w_t (k) VALUES (4), (1)
            INSERT INTO w_t VALUES (4, NULL)
            INSERT INTO w_t VALUES (4, 1, 'too long')
            INSERT INTO w_t (k) VALUES (3), (4) ON CONFLICT DO NOTHING
            INSERT INTO w_t (k) VALUES (1), (1) ON CONFLICT (k) DO UPDATE SET n = 0
            UPDATE w_t SET n = n + k WHERE k > 2 RETURNING k, n * 2
            UPDATE w_t SET n = 1 / (k - 2)
            DELETE FROM w_t WHERE k IN (2, 9)
            INSERT INTO w_s VALUES (1, 'a'), (2.5, NULL)
            INSERT INTO w_s VALUES (5, 'a'), (NULL, 'b')
            INSERT INTO w_s SELECT n, k FROM w_t
            INSERT INTO w_s (v, a) SELECT 'x', a * 1.5 FROM w_s WHERE a < 4
            INSERT INTO w_s SELECT NULLIF(k, 4) FROM w_t
            INSERT INTO w_s SELECT k FROM w_t WHERE false
            INSERT INTO w_t SELECT i, i FROM generate_series(10, 12) AS i
            INSERT INTO w_missing SELECT 1
            SELECT * FROM w_s
            SELECT * FROM w_t
            TRUNCATE w_t
            DELETE FROM w_t"""

        def program(endpoint: Endpoint) -> Any:
            create_stream(endpoint, "w_s (a INT NOT NULL, v TEXT); " + TABLE.format("w_t"))
            with endpoint.connect() as session:
                return [outcome(session, sql.strip()) for sql in statements.strip().splitlines()]

        self.same(program)

    def test_each_pipelined_statement_has_its_own_outcome(self) -> None:
        statements = [
            "INSERT INTO w_many VALUES (%s, %s) ON CONFLICT (k) DO UPDATE SET n = w_many.n + excluded.n RETURNING n",
            "INSERT INTO w_many VALUES (%s + 2, %s) ON CONFLICT DO NOTHING",
            "UPDATE w_many SET n = n + 1 WHERE k = %s AND n > %s RETURNING k, n",
            "INSERT INTO w_shared VALUES (%s), (%s)",
            "DELETE FROM w_many WHERE k IN (SELECT a FROM w_shared WHERE a = %s + %s)",
        ]

        def program(endpoint: Endpoint) -> Any:
            create_stream(endpoint, "w_shared (a INT); " + TABLE.format("w_many"))
            with endpoint.connect() as session:
                return [each_outcome(session, sql, [(n % 5, n) for n in range(12)]) for sql in statements]

        self.same(program)

    def test_a_pipeline_stores_exactly_the_statements_before_an_error(self) -> None:
        with ours().connect() as session:
            session.execute("CREATE STREAM w_cut (k INT NOT NULL); " + TABLE.format("w_cut_t"))
            for name, bad, error in [("w_cut", None, errors.NotNullViolation), ("w_cut_t", 3, errors.UniqueViolation)]:
                # psycopg alternates between statements for int2 and for int4.
                sets = [[key] for key in [*(n if n % 2 else n - 99_999 for n in range(200)), bad, 500]]
                self.assertRaises(error, session.cursor().executemany, f"INSERT INTO {name} VALUES (%s)", sets)
                self.assertEqual(session.execute(f"SELECT count(*), max(k) FROM {name}").fetchone(), (200, 199))
            batches = {record_id.rsplit("-", 1)[0] for (record_id,) in session.execute("SELECT @id FROM w_cut")}
            self.assertLess(len(batches), 200)

    def test_a_long_insert_is_one_statement(self) -> None:
        rows = ",\n".join(f"({key}, '),({key}{'é' * 200}')" for key in range(200))

        def program(endpoint: Endpoint) -> Any:
            create_stream(endpoint, "w_long (k INT, v TEXT); CREATE TABLE w_long_t (k INT PRIMARY KEY, v TEXT)")
            with endpoint.connect() as session:
                with self.assertRaises(errors.InvalidTextRepresentation) as caught:
                    session.execute(f"INSERT INTO w_long VALUES {rows}, ('x', 'y')")
                upsert = f"INSERT INTO w_long_t VALUES (%s, 'a'), {rows}, (%s, 'b') ON CONFLICT DO NOTHING RETURNING k"
                return [
                    caught.exception.diag.statement_position,
                    outcome(session, f"INSERT INTO w_long_t VALUES {rows}, (0, 'again')"),
                    session.execute(upsert, ["5", "-1"]).fetchall(),
                    outcome(session, f"INSERT INTO w_long (k, v) VALUES (-1, '{'x' * 70_000}'), {rows};"),
                    outcome(session, "SELECT k, length(v) FROM w_long"),
                ]

        self.same(program)

    def test_long_statements_of_orms_run_and_long_definitions_are_refused(self) -> None:
        keys = ", ".join(f"{key}::integer" for key in range(0, 10_000, 2))
        cases = " ".join(f"WHEN w_orm.k = {key} THEN '{key:060}'" for key in range(1000))
        array = ",".join(f'"{key:03000}"' for key in range(30))
        statements = [
            f"INSERT INTO w_orm SELECT v::int, 'new' FROM UNNEST('{{{array}}}'::text[]) AS v",
            f"UPDATE w_orm SET v = (CASE {cases} END)::text WHERE w_orm.k IN (3, 4, 5)",
            f"SELECT k, v FROM W_ORM WHERE k IN ({keys})",
            f"DELETE FROM w_orm WHERE k IN ({keys})",
        ]

        def program(endpoint: Endpoint) -> Any:
            with endpoint.connect() as session:
                session.execute("CREATE TABLE w_orm (k INT PRIMARY KEY, v TEXT)")
                return [outcome(session, sql) for sql in statements]

        self.assertEqual([one[1] for one in self.same(program)], ["INSERT 0 30", "UPDATE 3", "SELECT 15", "DELETE 15"])
        long = f"'{'x' * 70_000}'"
        for sql in [
            f"CREATE VIEW w_orm_v AS SELECT k, {long} AS x FROM w_orm",
            f"ALTER TABLE w_orm ADD COLUMN x TEXT DEFAULT {long}",
            f"SELECT {long} AS x FROM w_orm EMIT CHANGES",
            f"SELECT '{'x' * 2**20}'",
        ]:
            self.assertRaises(errors.ProgramLimitExceeded, ours().execute, sql)
        self.assertRaisesRegex(errors.SyntaxError, "100 levels", ours().execute, "SELECT 1::int" + "[]" * 100_000)
        server = ours().server
        assert server
        # No change record can hold this expression, so the owner applies it.
        update = f"UPDATE w_orm SET v = v || {long} WHERE k = 1 WITH (STRICT = FALSE)"
        self.assertEqual(server.execute(update), [{"row_count": 1}])

    def test_a_prepared_change_follows_the_clock_and_its_table(self) -> None:
        steps = [
            "CREATE TABLE w_kept (a INT DEFAULT 1, k INT PRIMARY KEY, n INT, at TIMESTAMPTZ DEFAULT now())",
            "SELECT 1",
            "SELECT 1",
            "ALTER TABLE w_kept DROP COLUMN a",
            "ALTER TABLE w_kept ADD COLUMN b TEXT",
            "ALTER TABLE w_kept ALTER COLUMN n TYPE NUMERIC(12, 1)",
            "DROP TABLE w_kept; CREATE TABLE w_kept (at TIMESTAMPTZ DEFAULT now(), n BIGINT, k INT PRIMARY KEY)",
        ]
        insert, update = (
            "INSERT INTO w_kept (k, n) VALUES (%s, %s)",
            "UPDATE w_kept SET n = n + %s, at = now() WHERE k = %s",
        )

        def program(endpoint: Endpoint) -> Any:
            seen = []
            with endpoint.connect(prepare_threshold=0) as session:
                for key, step in enumerate(steps, 1):
                    endpoint.execute(step)
                    for sql, values in [
                        (insert, [key, 5]),
                        (insert, [-key, 6]),
                        (update, [2, key]),
                        (update, [3, -key]),
                    ]:
                        session.execute(sql, values)
                        seen.append(
                            endpoint.execute("SELECT k, n::text, rank() OVER (ORDER BY at) FROM w_kept ORDER BY k")
                        )
                endpoint.execute("DROP TABLE w_kept")
                self.assertRaises(errors.UndefinedTable, session.execute, insert, [9, 5])
            return seen

        self.same(program)

    def test_copy_applies_defaults_and_constraints(self) -> None:
        copies = [
            ("w_copy_t (v, k)", "a,1\n,2\n"),
            ("w_copy_t (k)", "3\n1\n"),
            ("w_copy_t", "3,,\n"),
            ("w_copy_t (v)", "a\n"),
            ("w_copy_t (k, k)", ""),
            ("w_copy_t (z)", ""),
            ("w_copy_t", ""),
            ("public.W_COPY (A)", "1\n2\n"),
            ("w_copy", "3,1.25\n"),
            ("w_copy", "4,1\n,1\n"),
            ("w_missing", ""),
        ]

        def program(endpoint: Endpoint) -> Any:
            create_stream(endpoint, "w_copy (a INT NOT NULL, d NUMERIC(3,1)); " + TABLE.format("w_copy_t"))
            with endpoint.connect() as session:
                copied = [outcome(session, f"COPY {target} FROM STDIN CSV", data) for target, data in copies]
                return copied + [outcome(session, f"SELECT * FROM {name}") for name in ("w_copy", "w_copy_t")]

        self.same(program)

    def test_a_failed_copy_names_the_stored_rows(self) -> None:
        with ours().connect() as session:
            session.execute("CREATE STREAM w_part (k INT, v TEXT); CREATE TABLE w_part_t (k INT PRIMARY KEY, v TEXT)")
            for name, rows, last in [("w_part", 45, "x"), ("w_part_t", 45, "1")]:
                data = "".join(f"{key}\t{'v' * 100_000}\n" for key in [*range(1, rows), last])
                with self.assertRaises(psycopg.Error) as caught:
                    copy(session, f"COPY {name} FROM STDIN", data)
                (stored,) = map(int, re.findall(r"stored the first (\d+) rows, and no others", str(caught.exception)))
                self.assertEqual(session.execute(f"SELECT count(*), max(k) FROM {name}").fetchone(), (stored, stored))

    def test_an_undeclared_stream_takes_objects_fields_and_keys(self) -> None:
        with ours().connect() as session:
            session.execute("CREATE STREAM w_plain WITH (SHARDS = 4)")
            copy(session, "COPY w_plain FROM STDIN", '{"a": 1}\n')
            self.assertRaises(errors.InvalidTextRepresentation, copy, session, "COPY w_plain FROM STDIN", "[1]\n")
            copy(session, 'COPY w_plain (a, "@key") FROM STDIN', "2\tk\n")
            session.execute("INSERT INTO w_plain (@key, a) VALUES (%s, %s)", ["k", 3])
            session.execute("INSERT INTO w_plain (@key, a) SELECT 'k', 4")
            rows = session.execute("SELECT a::INT, @key, split_part(@id, '-', 1) FROM w_plain ORDER BY 1").fetchall()
            self.assertEqual([rows[0][0], *rows[1:]], [1, *((a, "k", rows[1][2]) for a in (2, 3, 4))])

    def test_another_port_cannot_run_a_statement_that_is_only_described(self) -> None:
        server = ours().server
        assert server
        server.execute("CREATE STREAM w_described (k INT)")
        request = b'{"sql":"INSERT INTO w_described (k) VALUES ($1)","params":{"@session":[]}}'
        url = re.findall(r"http://\S+/", server.log)[0] + "v1/sql"
        with self.assertRaises(HTTPError) as refusal:
            urlopen(Request(url, request, {"Content-Type": "application/json"}))
        self.assertIn(b"@session is reserved", refusal.exception.read())

    def test_a_count_that_reveals_rows_needs_the_right_to_read(self) -> None:
        with NamedTemporaryFile("w") as tokens:
            print("root\nsecret name=app write:t write:s", file=tokens, flush=True)
            with started("--token-path", tokens.name) as node, closing(node.connect(password="secret")) as app:
                with node.connect(password="root") as root:
                    root.execute(";".join([TABLE.format("t"), TABLE.format("other"), "CREATE STREAM s (k INT)"]))
                self.assertEqual(each_outcome(app, "INSERT INTO t VALUES (%s)", [[1], [2]]), [("INSERT 0 1", None)] * 2)
                self.assertEqual(copy(app, "COPY t (k) FROM STDIN", "3\n4\n5\n").rowcount, 3)
                for sql in [
                    "DELETE FROM t WHERE k = 1",
                    "INSERT INTO t VALUES (1) ON CONFLICT DO NOTHING",
                    "INSERT INTO s SELECT k FROM t",
                    "INSERT INTO other (k) SELECT 1",
                ]:
                    self.assertRaises(errors.InsufficientPrivilege, app.execute, sql)
                self.assertRaises(errors.InsufficientPrivilege, copy, app, "COPY other FROM STDIN", "")
                with self.assertRaises(errors.NotNullViolation) as caught:
                    app.execute("INSERT INTO t VALUES (NULL)")
                self.assertEqual((caught.exception.diag.column_name, caught.exception.diag.message_detail), ("k", None))
                rights = "SELECT has_table_privilege('t', 'DELETE'), has_table_privilege('t', 'TRUNCATE')"
                self.assertEqual(app.execute(rights).fetchall(), [(False, True)])
                self.assertEqual(app.execute("TRUNCATE t").statusmessage, "TRUNCATE TABLE")
                server, denied = node.server, ".*insert_rows[^\n]*other[^\n]*PermissionDenied"
                assert server
                poll("the audit lines", lambda: re.search("(?s)rows=3" + denied * 2, server.log))
