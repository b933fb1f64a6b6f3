"""Compares the formats and options of COPY in both directions."""

from __future__ import annotations

from functools import partial
from typing import Any

import psycopg
from harness import Comparison, Endpoint, both

BINARY = b"PGCOPY\n\xff\r\n\0" + bytes(8)

INPUTS = [
    ("FORMAT text", b"1\t\\N\t\\\\N\n2\t\\101\\x41\\xg\\q\\b\\v\ta\\\tb\\\nc\n3\t\t\\303\\251"),
    ("DELIMITER '|', NULL '', HEADER", b"x\r\n1||a\\|b\r\n\\.\r\n"),
    ("FORMAT csv", b'1,,""\r2,"a""b\r\n", x"y,"z \r'),
    ("FORMAT csv, QUOTE '''', ESCAPE '\\', HEADER match", b"id,a,b\n1,'\\'\\\\\\x',\\''''\n"),
    ("FORMAT csv, FORCE_NULL (a), FORCE_NOT_NULL (b)", b'1,"",\n2,,""\n'),
    ("FORMAT csv, ENCODING 'WIN1252'", b"1,\x80,\xe9\n"),
    ("FORMAT csv, HEADER", b""),
    ("FORMAT csv, HEADER match", b"id,b,a\n"),
    *(
        ("FORMAT csv", data)
        for data in [b"1,a", b"1,a,b,", b'1,a,"b', b"x,a,b", b"1,\xe9,", b"1,\0,", b"1,a,b\n2,a,b\rc\n"]
    ),
    *(("FORMAT text", data) for data in [b"\n", b"1\ta\\.b\tc\n", b"1\t\\377\t\n"]),
    *(
        ("FORMAT binary", data)
        for data in [b"", b"1,a,b", BINARY, BINARY + b"\0\2", BINARY + b"\0\3\0", BINARY + b"\xff\xffx"]
    ),
]

OUTPUTS = [
    "FORMAT text, HEADER",
    "DELIMITER ',', NULL 'nil', ENCODING 'latin9'",
    "ENCODING 'latin1'",
    "FORMAT csv, HEADER true",
    "FORMAT csv, FORCE_QUOTE *, QUOTE ''''",
    "FORMAT csv, FORCE_QUOTE (id), ESCAPE '\\', NULL 'nil', DELIMITER ';'",
    "FORMAT binary",
    "FORMAT xml",
    "FORMAT csv, FORMAT csv",
    "FORMAT csv, FORCE_QUOTE (missing)",
    "FORMAT csv, FORCE_NULL (a)",
    "FORMAT csv, DELIMITER '\"'",
    "FORMAT binary, NULL ''",
    "DELIMITER 'ab'",
    "DELIMITER 'a'",
    "QUOTE 'x'",
    "HEADER match",
    "SPEED 1",
]


def copy_in(options: str, data: bytes, endpoint: Endpoint) -> Any:
    with endpoint.connect() as connection:
        connection.execute("DELETE FROM copy_formats WHERE id IN (1, 2, 3)")
        try:
            with connection.cursor().copy(f"COPY copy_formats FROM STDIN ({options})") as copy:
                copy.write(data)
        except psycopg.Error as error:
            return error.sqlstate
        return connection.execute("SELECT * FROM copy_formats ORDER BY id").fetchall()


def copy_out(options: str, endpoint: Endpoint) -> Any:
    with endpoint.connect() as connection:
        try:
            with connection.cursor().copy(
                f"COPY (SELECT * FROM copy_formats ORDER BY id) TO STDOUT ({options})"
            ) as copy:
                return [bytes(message) for message in copy]
        except psycopg.Error as error:
            return error.sqlstate


class CopyFormats(Comparison):
    @classmethod
    def setUpClass(cls) -> None:
        for endpoint in both():
            endpoint.execute("CREATE TABLE copy_formats (id INT PRIMARY KEY, a TEXT, b TEXT)")

    def test_input(self) -> None:
        for options, data in INPUTS:
            with self.subTest(options=options, data=data):
                self.same(partial(copy_in, options, data))

    def test_output(self) -> None:
        data = '1,,""\n2,nil,\\.\n3,"a,""b\'\\;\r\n",\t\b\f€\n'.encode()
        self.assertEqual(len(self.same(partial(copy_in, "FORMAT csv", data))), 3)
        for options in OUTPUTS:
            with self.subTest(options):
                self.same(partial(copy_out, options))
