"""Compares psycopg on both servers, and tests the deliberate differences."""

from __future__ import annotations

from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any

import psycopg
from harness import Comparison, Endpoint, both, ours
from psycopg import errors
from psycopg.pq import TransactionStatus

NOON = datetime(2026, 3, 1, 12, tzinfo=timezone(timedelta(hours=2)))
ROWS = [
    (n, f"it's {n}", Decimal(n) / 4, NOON + timedelta(hours=n), date(2026, 1, n), n % 2 == 0, bytes([n]), ["a b", None])
    for n in range(1, 8)
]


def result(cursor: psycopg.Cursor[Any]) -> list[Any]:
    columns = [(column.name, column.type_display) for column in cursor.description or []]
    return [columns, *map(repr, cursor.fetchall()), cursor.statusmessage]


class Psycopg(Comparison):
    @classmethod
    def setUpClass(cls) -> None:
        for endpoint in both():
            with endpoint.connect(autocommit=False) as connection:
                connection.execute(
                    "CREATE TABLE psycopg_sales (id BIGINT PRIMARY KEY, note TEXT, price NUMERIC(8,2),"
                    " sold TIMESTAMPTZ, due DATE, paid BOOLEAN, code BYTEA, tags TEXT[])"
                )
                connection.cursor().executemany("INSERT INTO psycopg_sales VALUES (%s,%s,%s,%s,%s,%s,%s,%s)", ROWS)

    def test_parameters_and_results(self) -> None:
        statements = [
            ("SELECT * FROM psycopg_sales WHERE id > %s AND note <> %s AND sold > %s ORDER BY id", [4, "x", NOON]),
            ("SELECT paid, count(*), sum(price), max(due) FROM psycopg_sales GROUP BY 1 ORDER BY 1 LIMIT %s", [5]),
            ("SELECT id, id, id / 2 FROM psycopg_sales WHERE id = ANY(%s) OR code = %s ORDER BY 1", [[1, 3], b"\2"]),
            ("SELECT note FROM psycopg_sales WHERE price = %s", [None]),
            ("SHOW TRANSACTION ISOLATION LEVEL", []),
        ]

        def program(endpoint: Endpoint) -> list[Any]:
            results = []
            with endpoint.connect(autocommit=False) as connection:
                for statement in statements:
                    results += result(connection.execute(*statement))
                    results += result(connection.execute(*statement, prepare=True, binary=True))
                    results += result(psycopg.ClientCursor(connection).execute(*statement))
                    connection.rollback()
            return results

        self.same(program)

    def test_errors_have_a_code_and_a_position(self) -> None:
        def program(endpoint: Endpoint) -> list[Any]:
            results = []
            with endpoint.connect() as connection:
                for sql in [
                    "SELECT 'é'; SELECT nonsense FROM psycopg_sales",
                    "/* é */ DECLARE c CURSOR WITH HOLD FOR SELECT nonsense FROM psycopg_sales",
                    "SELECT * FROM psycopg_missing",
                    "SELECT 1; SELECT 'open",
                    "SET jit off",
                ]:
                    with self.assertRaises(psycopg.Error) as caught:
                        connection.execute(sql)
                    results.append((sql, caught.exception.sqlstate, caught.exception.diag.statement_position))
            return results

        self.same(program)

    def test_named_cursors(self) -> None:
        def program(endpoint: Endpoint) -> list[Any]:
            results = []
            with endpoint.connect(autocommit=False) as connection:
                for binary in (False, True):
                    with connection.cursor("My cursor", binary=binary) as cursor:
                        cursor.itersize = 2
                        cursor.execute("SELECT id, price FROM psycopg_sales WHERE id > %s ORDER BY id", [1])
                        cursor.scroll(1)
                        results += [cursor.fetchone(), *cursor]
            return results

        self.same(program)

    def test_startup_options_and_reported_settings(self) -> None:
        def program(endpoint: Endpoint) -> list[Any]:
            options = r"-c app.name=a\ b --statement-timeout=60000 -cdefault_transaction_read_only=on"
            with endpoint.connect(options=options, application_name="first") as connection:
                results = []
                for sql in ["BEGIN", "SET application_name = second", "ROLLBACK", "SET app.name = c", "RESET ALL"]:
                    connection.execute(sql)
                    results += [
                        connection.info.parameter_status("application_name"),
                        connection.info.transaction_status,
                    ]
                for name in ["app.name", "statement_timeout", "transaction_read_only"]:
                    results += result(connection.execute(f"SHOW {name}"))
                return results

        self.same(program)


class Differences(Comparison):
    def test_every_kind_of_write_makes_a_rollback_fail(self) -> None:
        with ours().connect(autocommit=False) as connection:
            cursor = connection.cursor()

            def copy() -> None:
                with cursor.copy("COPY psycopg_kept FROM STDIN") as rows:
                    rows.write_row([3])

            for write in [
                lambda: cursor.execute("CREATE TABLE psycopg_kept (id INTEGER PRIMARY KEY)"),
                lambda: cursor.executemany("INSERT INTO psycopg_kept VALUES (%s)", [[1], [2]]),
                copy,
                lambda: cursor.execute("PREPARE p AS DELETE FROM psycopg_kept WHERE id = 1 RETURNING id; EXECUTE p"),
            ]:
                write()
                self.assertRaisesRegex(errors.FeatureNotSupported, "cannot roll back", connection.rollback)
                self.assertEqual(connection.info.transaction_status, TransactionStatus.IDLE)
            connection.autocommit = True
            with self.assertRaisesRegex(errors.UniqueViolation, "1 earlier statement are not undone"):
                cursor.executemany("INSERT INTO psycopg_kept VALUES (%s)", [[4], [2], [5]])
            self.assertEqual(cursor.execute("SELECT id FROM psycopg_kept ORDER BY id").fetchall(), [(2,), (3,), (4,)])

    def test_a_cursor_follows_changes_from_its_declaration(self) -> None:
        ours().execute("CREATE STREAM psycopg_events (n INTEGER)")
        with ours().connect(autocommit=False, options="-c statement_timeout=1min") as connection:
            with connection.cursor("changes") as cursor:
                cursor.execute("SELECT n FROM psycopg_events WHERE n > %s EMIT CHANGES", [0])
                for n in (1, 2):
                    ours().execute(f"INSERT INTO psycopg_events VALUES (0), ({n})")
                    self.assertEqual(cursor.fetchone(), (n,))
