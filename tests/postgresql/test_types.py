"""Compares every type in both formats: byte by byte through libpq, and as the values of asyncpg and pgx."""

from __future__ import annotations

import asyncio
import os
import shutil
import subprocess
import tempfile
import unittest
from functools import partial
from pathlib import Path
from typing import Any

import asyncpg
import psycopg
from harness import Comparison, Endpoint, both, ours

TEXT, BINARY = 0, 1

#: Valid and invalid inputs, separated by `|`. The first is valid.
INPUTS = {
    "boolean": "t| FALSE |yes|0|maybe|",
    "smallint": "-32768| +7 |32768|1.0|",
    "integer": "2147483647|-2147483649|1e3",
    "bigint": "-9223372036854775808|9007199254740993|9223372036854775808",
    "real": "0.1|0|100000|1e6|16777217|0.0001|1e-5|3.4e38|1e39|1e-50",
    "double precision": "0.30000000000000004|-2|1e14|1e15|0.0001|.00001|5e-324|1.7976931348623157e308|1e309|1e-400|1,5",
    "numeric": f"12.50|0|0.000|-0.00001234|10000|1e20|100000000.00000001|{'9' * 38}|-0.{'9' * 38}|1e-70|1.2.3",
    "numeric(6,2)": "1.5|-1.005|0.001|9999.995",
    "text": 'a "b" \\ {c}, é😀||NULL| x |\t\r\n',
    "varchar(3)": "äöü|ab    |abcd",
    "char(3)": "é||abcd",
    "bytea": r"\x00ff5C||\x 01 02|a\\b\001",
    "uuid": "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11|{A0EEBC999C0B4EF8BB6D6BB9BD380A11}|a0ee",
    "jsonb": r'{"aa":[1,2.5,null,{}],"b":"\n\u00e9\u0001"}|"x"|"1"|"{}"|true|1e30|9007199254740993|[]|{a}|'
    r'|123456789012345678901234567890|["\"1e999",{"a":-0.12345678901234567891}]|1.2345678901234568e18'
    '|[012345678901234567890123]|{"$date":"2020-01-01T00:00:00Z"}',
    "date": "2024-02-29|1999-1-2|20240115|2024-01-15 +01|2024-01-15T00:00:00.000+01:00|0044-03-15 BC"
    "|12345-01-01|01/02/2024|2023-02-29|x",
    "time": "23:59:59.999999|1:02|10:30:00.50+01|12:05 AM|00:00:00.0000019|25:00|2024-01-15",
    "timestamp": "1969-12-31 23:59:59.5|2024-01-15T10:00+05:30|2024-01-15|2024-01-15 24:00|0001-01-01 00:00 BC|epoch",
    "timestamptz": "2024-01-15 10:00:00.12345-0330|2024-01-15T10:00Z|1900-01-01 00:00:00+00:53:28|12345-01-01 1:02 PM"
    "|2024-03-31 02:30 Europe/Berlin|2024-10-27 02:30 Europe/Berlin|2016-12-31 23:59:60|2024-01-15 10:61",
    "interval": "3 days 04:05:06.5|0|1 year 1 mon|-1 days +02:00:00|-14 mons 3 days -00:00:00.000001|P1DT100H"
    "|@ 1 hour ago|soon",
    "integer[]": '{1,NULL}|{}| { 1 , "2" } |{1,}|{1|{1}x|{x}|[1]|{1,{2}}',
    "text[][]": r'{{a b,""},{"NULL",null}}|{{\,\ ,"\""}}|{{a},{b,c}}|{{"a"b}}',
}


def call(connection: psycopg.Connection[Any], sql: str, value: bytes | None = None, form: int = TEXT) -> Any:
    """Returns the SQLSTATE, or the type and the bytes of the first column. `form` is the format in both directions."""
    values = [] if value is None else [value]
    result = connection.pgconn.exec_params(sql.encode(), values, None, [form] * len(values), form)
    rows = [(result.ftype(0), result.fmod(0), result.get_value(row, 0)) for row in range(result.ntuples)]
    return result.error_field(psycopg.pq.DiagnosticField.SQLSTATE) or rows


def array_of(text: str) -> str:
    return '{"' + text.replace("\\", "\\\\").replace('"', '\\"') + '",NULL}'


ARRAYS = {f"{name}[]": array_of(inputs.split("|")[0]) for name, inputs in INPUTS.items() if "[" not in name}
COLUMNS = {f"c{index}": (name, inputs.split("|")) for index, (name, inputs) in enumerate({**ARRAYS, **INPUTS}.items())}
PLACES = ", ".join(f"${number}" for number in range(1, len(COLUMNS) + 2))


class Types(Comparison):
    @classmethod
    def setUpClass(cls) -> None:
        """Row 0 has a value in every column. The clients copy it."""
        columns = ", ".join(f"{column} {name}" for column, (name, _) in COLUMNS.items())
        row = ["0", *(inputs[0] for _, inputs in COLUMNS.values())]
        for endpoint in both():
            with endpoint.connect(cursor_factory=psycopg.RawCursor) as connection:
                connection.execute(f"CREATE TABLE every_type (id INT PRIMARY KEY, {columns})")
                connection.execute(f"INSERT INTO every_type VALUES ({PLACES})", row)
                connection.execute("INSERT INTO every_type (id) VALUES (1)")

    def test_bytes_of_both_formats(self) -> None:
        def program(column: str, inputs: list[str], endpoint: Endpoint) -> dict[str, Any]:
            update = f"UPDATE every_type SET {column} = $1 WHERE id = 1 RETURNING {column}"
            found = {}
            with endpoint.connect() as connection:
                for text in inputs:
                    found[text] = call(connection, update, text.encode())
                    if isinstance(found[text], list):
                        binary = call(connection, f"SELECT {column} FROM every_type WHERE id = 1", form=BINARY)
                        found[text] += [binary, call(connection, update, binary[0][2], BINARY)]
            return found

        for column, (name, inputs) in COLUMNS.items():
            with self.subTest(name):
                self.same(partial(program, column, inputs))

    def test_a_text_has_one_value_however_it_is_written(self) -> None:
        def program(name: str, text: str, endpoint: Endpoint) -> list[Any]:
            column = next(column for column, (known, _) in COLUMNS.items() if known == name)
            literal, found = f"'{text}'", []
            with endpoint.connect() as connection:
                for value in [literal, f"{literal}::{name}", "$1", *["id / 3.0"] * (name == "real")]:
                    sql = f"UPDATE every_type SET {column} = {value} WHERE id = 1 RETURNING {column} = {literal}"
                    found.append(call(connection, sql, text.encode() if value == "$1" else None))
            return found

        for name, text in [
            ("bytea", "abcd"),
            ("bytea[]", r"{abcd,a\\001}"),
            ("real", "0.3333333333333333"),
            ("real[]", "{0.3333333333333333}"),
            ("date", "2020-01-01T23:00:00-05:00"),
            ("time", "10:00:00.1234567"),
            ("timestamptz", "2020-01-01 23:59:59.9999999+02"),
            ("jsonb", '{"n": 0.12345678901234567891}'),
            ("jsonb[]", r'{1,"\"2\"",[123456789012345678901234567890]}'),
            ("jsonb", '{"id": {"$oid": "a"}, "at": {"$date": "2020-01-01T00:00:00Z"}}'),
        ]:
            with self.subTest(name):
                self.same(partial(program, name, text))

    def test_values_that_sql_lacks_are_refused(self) -> None:
        with ours().connect() as connection:
            for name, text, code in [
                ("float8", b"NaN", b"22003"),
                ("numeric", b"1" * 39, b"22003"),
                ("timestamptz", b"infinity", b"22008"),
                ("time", b"24:00", b"22008"),
                ("timestamptz", b"2024-01-02 10:00 IST", b"22007"),
                ("int[]", b"[0:1]={1,2}", b"0A000"),
                ("jsonb", b" null", b"0A000"),
                ("jsonb", b"[1e-400]", b"0A000"),
                ("jsonb", b'[{"$numberLong": "5"}]', b"0A000"),
            ]:
                self.assertEqual(call(connection, f"SELECT $1::{name}", text), code, name)

    def test_asyncpg(self) -> None:
        async def program(endpoint: Endpoint) -> list[Any]:
            async with asyncpg.create_pool(endpoint.url, min_size=1, max_size=1) as pool:
                _, *row = await pool.fetchrow("SELECT * FROM every_type WHERE id = 0")
                async with pool.acquire() as connection:
                    insert = await connection.prepare(f"INSERT INTO every_type VALUES ({PLACES})")
                    await insert.executemany([(10, *row), (11, *[None] * len(row))])
                    copied = await connection.copy_records_to_table("every_type", records=[(12, *row)])
                    select = await connection.prepare("SELECT * FROM every_type WHERE id = ANY($1) ORDER BY id")
                    async with connection.transaction():
                        rows = [list(map(repr, found)) async for found in select.cursor([10, 11, 12], prefetch=2)]
                    with self.assertRaises(asyncpg.UniqueViolationError):
                        await insert.fetch(10, *row)
                    return [insert.get_parameters(), select.get_attributes(), copied, rows]

        self.same(lambda endpoint: asyncio.run(program(endpoint)))

    @unittest.skipUnless(os.environ.get("HSTREAM_TEST_ALL") and shutil.which("go"), "needs HSTREAM_TEST_ALL and Go")
    def test_pgx(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            subprocess.run(
                ["go", "build", "-buildvcs=false", "-o", folder], cwd=Path(__file__).with_name("pgx"), check=True
            )
            self.same(lambda endpoint: endpoint.run(f"{folder}/pgx", endpoint.url))
