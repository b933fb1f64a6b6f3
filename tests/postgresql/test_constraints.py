"""Assignments to a primary key, and the fields of constraint errors."""

from __future__ import annotations

from typing import Any

from harness import Comparison, Endpoint, both, ours
from psycopg import errors

TABLE = """
    CREATE TABLE keyed (id INT, "Code" TEXT, n INT NOT NULL, flags BOOLEAN[], doc JSONB, PRIMARY KEY (id, "Code"));
    INSERT INTO keyed VALUES (1, 'a, ü', 0, '{t}', '{"a": 1}'), (2, 'b', 0, NULL, NULL)
"""
UPSERT = """INSERT INTO keyed VALUES (2, 'b', 5) ON CONFLICT (id, "Code") DO UPDATE SET"""


def subject(error: errors.Error) -> tuple[str | None, ...]:
    found = error.diag
    return found.sqlstate, found.schema_name, found.table_name, found.column_name, found.constraint_name


class Constraints(Comparison):
    @classmethod
    def setUpClass(cls) -> None:
        for endpoint in both():
            endpoint.execute(TABLE)

    def test_results_and_errors_are_those_of_postgresql(self) -> None:
        for change in [
            f'{UPSERT} id = EXCLUDED.id, "Code" = keyed."Code", n = EXCLUDED.n',
            "UPDATE keyed SET id = 2.0, n = n + 1 WHERE id = 2",
            "UPDATE keyed SET id = 7 WHERE id = 8",
            "UPDATE keyed SET id = v.id, n = v.n FROM (VALUES (1, 9)) v(id, n) WHERE keyed.id = v.id",
            "INSERT INTO keyed SELECT * FROM keyed WHERE id = 1",
            "INSERT INTO keyed VALUES (3, repeat('ü', 50))",
            "UPDATE keyed SET id = NULL WHERE id = 1",
            f"{UPSERT} n = NULL",
        ]:

            def program(endpoint: Endpoint, sql: str = f"{change} RETURNING keyed.*") -> Any:
                try:
                    return endpoint.execute(sql)
                except errors.IntegrityError as error:
                    return subject(error), error.diag.message_detail

            with self.subTest(change):
                self.same(program)

    def test_copy_names_the_constraint(self) -> None:
        def program(endpoint: Endpoint, line: str) -> Any:
            with endpoint.connect() as connection, self.assertRaises(errors.IntegrityError) as caught:
                with connection.cursor().copy("COPY keyed FROM STDIN (FORMAT csv)") as copy:
                    copy.write(line)
            return subject(caught.exception)

        self.same(lambda endpoint: [program(endpoint, line) for line in ["2,b,0,,\n", "3,c,,,\n"]])

    def test_each_run_of_a_prepared_change_checks_the_key(self) -> None:
        with ours().connect() as connection:
            for sql in ["UPDATE keyed SET id = %s WHERE id = 2", f"{UPSERT} id = %s"]:
                self.assertEqual(connection.execute(sql, [2], prepare=True).rowcount, 1)
                with self.assertRaisesRegex(errors.Error, "primary key, which cannot change"):
                    connection.execute(sql, [3], prepare=True)
