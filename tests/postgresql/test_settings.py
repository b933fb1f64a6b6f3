"""The settings of a session, and the limits of its transactions. `scripts/settings.sql` compares the syntax."""

from __future__ import annotations

import subprocess
from typing import Any

import postgres
import psycopg
import server
from harness import Comparison, Endpoint, both, ours, started, theirs

ENCODINGS = [
    *(f"LATIN{number}" for number in range(1, 11)),
    *(f"ISO_8859_{number}" for number in range(5, 9)),
    *(f"WIN{number}" for number in [866, 874, *range(1250, 1259)]),
    "KOI8R",
]


def setUpModule() -> None:
    for endpoint in both():
        endpoint.execute("CREATE TABLE knobs (id int PRIMARY KEY, name text); INSERT INTO knobs VALUES (1, 'é€')")


def attempt(connection: psycopg.Connection[Any], sql: str, *values: Any, **options: Any) -> Any:
    """Returns the rows, or the SQLSTATE."""
    try:
        cursor = connection.execute(sql, values or None, **options)
        return cursor.fetchall() if cursor.description else []
    except psycopg.Error as error:
        return error.sqlstate


class Settings(Comparison):
    def test_each_user_setting_takes_postgresqls_values_or_gives_a_reason(self) -> None:
        listed = "SELECT name, vartype, unit, boot_val, min_val, enumvals FROM pg_settings WHERE context = 'user'"
        known, refused = {row[0]: row for row in ours().execute(listed)}, set()
        with ours().connect() as actual, theirs().connect() as expected:
            for name, kind, unit, default, least, choices in theirs().execute(listed):
                self.assertEqual((name, kind, unit), known[name][:3])
                # PostgreSQL refuses these within a query, or shows another value than it was given.
                if name.startswith(("transaction_", "tcp_")) or name in ("TimeZone", "client_encoding"):
                    continue
                for value in ["tr", "0"] if kind == "bool" else choices or {default, least} - {None}:
                    change = ("SELECT set_config(%s, %s, true) IS NULL, current_setting(%s)", name, value, name)
                    result = attempt(actual, *change)
                    if result == "0A000":
                        refused.add(name)
                    else:
                        self.assertEqual(attempt(expected, *change), result, change)
        reasons = "array_nulls backslash_quote default_transaction_isolation IntervalStyle quote_all_identifiers"
        self.assertEqual({*reasons.split(), "standard_conforming_strings", "transform_null_equals"}, refused)

    def test_set_config_returns_the_value_as_it_was_given(self) -> None:
        self.assertEqual([("60000",)], ours().execute("SELECT set_config('lock_timeout', '60000', true)"))

    def test_options_are_reported_and_are_the_target_of_reset(self) -> None:
        def program(endpoint: Endpoint) -> list[Any]:
            options = "-c timezone=asia/tokyo -c intervalstyle=ISO_8601 --lock-timeout=2s"
            row = "SELECT setting, source, boot_val, reset_val FROM pg_settings WHERE name = 'lock_timeout'"
            seen = []
            with endpoint.connect(options=options) as connection:
                for sql in [
                    "SET TIME ZONE 3",
                    "BEGIN; SET LOCAL lock_timeout = 5; SET NAMES 'koi8'",
                    "ABORT",
                    "RESET ALL",
                ]:
                    connection.execute(sql)
                    reports = map(connection.info.parameter_status, ["TimeZone", "IntervalStyle", "client_encoding"])
                    seen.append([*reports, attempt(connection, row)])
            return seen

        self.same(program)

    def test_a_path_without_public_hides_its_names(self) -> None:
        statements = [
            "SELECT id FROM {}knobs WHERE id = 1",
            "WITH knobs AS (SELECT id FROM {}knobs) SELECT id FROM knobs WHERE id = 1",
            "SELECT relname FROM pg_class WHERE relname = 'knobs' AND EXISTS (SELECT 1 FROM {}knobs)",
            "UPDATE {}knobs SET name = '' WHERE id = 0",
            "DELETE FROM public.knobs WHERE id IN (SELECT -id FROM {}knobs)",
            "SELECT to_regclass('{}knobs')::text, current_schema, current_schemas(true)",
        ]

        def program(endpoint: Endpoint) -> list[Any]:
            seen = []
            with endpoint.connect() as connection:
                for path in ["public", "pg_catalog", "''", "absent, public"]:
                    connection.execute(f"SET search_path = {path}")
                    texts = [sql.format(schema) for sql in statements for schema in ["", "public."]]
                    seen += [(path, sql, attempt(connection, sql, prepare=True)) for sql in texts]
            return seen

        self.same(program)

    def test_each_encoding_has_postgresqls_characters(self) -> None:
        def program(endpoint: Endpoint) -> list[Any]:
            seen = []
            with endpoint.connect() as connection:
                for name in ENCODINGS:
                    connection.execute(f"SET NAMES '{name}'")
                    text = bytes(range(128, 256)).decode(connection.info.encoding, "ignore")
                    seen.append(connection.execute("SELECT %s::text, md5(%s::text)", [text, text]).fetchall())
            return seen

        self.same(program)

    def test_all_text_of_a_session_has_its_encoding(self) -> None:
        def program(endpoint: Endpoint) -> list[Any]:
            with endpoint.connect(client_encoding="WIN1252") as connection, connection.cursor() as cursor:
                seen = [attempt(connection, "SELECT chr(1078)")]
                for form in "tb":
                    sql = f"""SELECT name AS "größe", %{form}::text[], %{form}, 200 FROM knobs WHERE name = 'é€'"""
                    cursor.execute(sql, [["ß", None, "€"], b"\xe9"], binary=form == "b")
                    seen += [cursor.fetchall(), cursor.description and cursor.description[0].name]
                with cursor.copy("COPY knobs FROM STDIN") as copy:
                    copy.write(b"2\t\x80\n")
                for option in ["", "(ENCODING 'UTF8')"]:
                    with cursor.copy(f"COPY (SELECT name FROM knobs WHERE id = 2) TO STDOUT {option}") as copy:
                        seen.append(b"".join(copy))
                with self.assertRaisesRegex(psycopg.errors.UndefinedObject, "größe"):
                    cursor.execute("SHOW größe")
                return seen

        self.same(program)

    def test_exit_on_error_ends_the_session(self) -> None:
        with ours().connect(options="-c exit_on_error=on") as connection:
            attempt(connection, "SELECT 1 / 0")
            self.assertTrue(connection.closed)


class Transactions(Comparison):
    def test_repeatable_read_allows_one_read(self) -> None:
        read = "SELECT id FROM knobs"
        with ours().connect() as connection:
            for sql, expected in [
                (f"SELECT 1; SELECT relname FROM pg_class; {read}; SELECT 1; COMMIT AND CHAIN; {read}", []),
                (f"DECLARE c CURSOR FOR {read}; FETCH c; FETCH c", []),
                (f"SAVEPOINT a; {read}; ROLLBACK TO a; {read}", "0A000"),
                ("DELETE FROM knobs", "0A000"),
            ]:
                self.assertEqual(expected, attempt(connection, f"BEGIN ISOLATION LEVEL REPEATABLE READ; {sql}"), sql)
                connection.execute("ROLLBACK")

    def test_a_setting_refuses_writes_in_a_block(self) -> None:
        insert = "INSERT INTO knobs VALUES (%s, '')"
        with ours().connect(autocommit=False, options="-c hstream.transaction_writes=off") as connection:
            for sql, *values in [(insert, "9"), ("TRUNCATE knobs",), ("COPY knobs FROM STDIN",), ("CREATE STREAM k",)]:
                self.assertEqual("25001", attempt(connection, sql, *values), sql)
                connection.rollback()
            connection.autocommit = True
            self.assertEqual([], attempt(connection, insert, 9))

    def test_writes_that_are_not_undone_are_logged(self) -> None:
        # A node logs only one such line in ten seconds.
        for ending in ["ROLLBACK", "SELECT 1"]:
            with started() as endpoint:
                connection, node = endpoint.connect(application_name="shop"), endpoint.server
                attempt(connection, f"BEGIN; CREATE STREAM kept; {ending}")
                connection.close()
                assert node
                server.poll("the warning", lambda node=node: "its writes stay" in node.log or None)
                self.assertRegex(node.log, "its writes stay.*shop")
                self.assertIn("rollback_incomplete", str(node.request("/v1/findings")))

    def test_features_that_need_transactions_name_an_alternative(self) -> None:
        for sql, advice in [
            ("SELECT * FROM knobs WHERE id = 1 LIMIT 21 FOR UPDATE", "ON CONFLICT"),
            ("CREATE TABLE counted (id bigserial PRIMARY KEY)", "supply the key"),
            ("SET application_name = dbt; CREATE SCHEMA analytics", "does not support dbt"),
        ]:
            with self.assertRaisesRegex(psycopg.errors.FeatureNotSupported, advice):
                ours().execute(sql)

    def test_pg_dump_is_refused(self) -> None:
        command = [str(postgres.program("pg_dump")), ours().url]
        done = subprocess.run(command, capture_output=True, text=True, timeout=server.TIMEOUT_SECONDS)
        self.assertEqual((1, ""), (done.returncode, done.stdout))
        self.assertIn("does not support pg_dump", done.stderr)

    def test_postgres_fdw_is_refused(self) -> None:
        with self.assertRaisesRegex(psycopg.errors.FeatureNotSupported, "does not support postgres_fdw"):
            theirs().execute(
                f"""CREATE EXTENSION postgres_fdw;
                CREATE SERVER ours FOREIGN DATA WRAPPER postgres_fdw
                    OPTIONS (host '{ours().host}', port '{ours().port}');
                CREATE USER MAPPING FOR CURRENT_USER SERVER ours;
                CREATE FOREIGN TABLE far (id int) SERVER ours OPTIONS (table_name 'knobs');
                SELECT * FROM far"""
            )
