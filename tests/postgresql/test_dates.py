"""Compares the text of parameters, COPY and results under the settings that change it."""

from __future__ import annotations

import os
from datetime import datetime
from functools import partial
from random import Random
from typing import Any, Callable

import psycopg
from date_texts import time_text, timestamp_text
from harness import Comparison, Endpoint, both, started

SEED = int(os.environ.get("HSTREAM_TEST_SEED") or 1)
CASES = 500 if os.environ.get("HSTREAM_TEST_ALL") else 40

SESSIONS = [
    ("UTC", "ISO, MDY"),
    ("America/New_York", "ISO, MDY"),
    ("Europe/Berlin", "German, DMY"),
    ("Australia/Lord_Howe", "ISO, YMD"),
    ("America/Sao_Paulo", "SQL, DMY"),
    ("America/New_York", "Postgres, MDY"),
    ("Asia/Kolkata", "Postgres, DMY"),
    ("GMT+3", "SQL, YMD"),
]
RARE = ["1850-01-01 12:00", "0044-03-15 12:00 BC", "epoch", "1/1/69", "1/1/70", "March 2024", "2024-03-14 soon", ""]


def echo(settings: str, kind: str, texts: list[str], endpoint: Endpoint) -> dict[str, Any]:
    """Returns the output for each parameter, or its SQLSTATE as bytes."""
    with endpoint.connect() as connection:
        connection.execute(settings)
        connection.pgconn.prepare(b"", f"SELECT $1::{kind}".encode())
        results = {text: connection.pgconn.exec_prepared(b"", [text.encode()]) for text in texts}
    state = psycopg.pq.DiagnosticField.SQLSTATE
    return {text: one.error_field(state) or (one.get_value(0, 0) or b"").decode() for text, one in results.items()}


def copied(settings: str, texts: list[str], endpoint: Endpoint) -> list[bytes]:
    """Loads each text into each column. Exports the rows with these settings, and with the defaults."""
    with endpoint.connect() as connection:
        connection.execute("TRUNCATE dates")
        connection.execute(settings)
        with connection.cursor().copy("COPY dates FROM STDIN") as copy:
            for index, text in enumerate(texts):
                copy.write_row([index, text, text, text, [text, None]])
        lines: list[bytes] = []
        for _ in range(2):
            with connection.cursor().copy("COPY (SELECT * FROM dates ORDER BY id) TO STDOUT") as copy:
                lines.extend(map(bytes, copy))
            connection.execute("RESET ALL")
        return lines


class Styles(Comparison):
    def test_dates_and_timestamps(self) -> None:
        random = Random(SEED)
        for endpoint in both():
            endpoint.execute(
                "CREATE TABLE dates (id INT PRIMARY KEY, a DATE, b TIMESTAMP, c TIMESTAMPTZ, d TIMESTAMPTZ[])"
            )
        for zone, style in SESSIONS:
            settings = f"SET TIME ZONE '{zone}'; SET DateStyle = '{style}'"
            with self.subTest(settings, seed=SEED):
                texts = RARE + [timestamp_text(random) for _ in range(CASES)]
                found = self.same(partial(echo, settings, "timestamptz", texts))
                valid = [text for text in texts if isinstance(found[text], str)]
                self.assertGreater(len(valid), CASES // 3)
                self.same(partial(copied, settings, valid))

    def test_times(self) -> None:
        random = Random(SEED)
        self.same(partial(echo, "SET TIME ZONE 'Asia/Tokyo'", "time", [time_text(random) for _ in range(CASES)]))

    def test_intervals_are_written_and_read_back_in_each_style(self) -> None:
        random = Random(SEED)
        counts = [0, 0, 0, 1, -1, 14, -61, 3600]
        texts = ["0", "-1 day 2 hours", "-0.5 s"]
        for _ in range(CASES):
            months, days, seconds = *random.choices(counts, k=2), random.choice([*counts, 1.5, -100000.000001])
            texts.append(f"{months} mons {days} days {seconds} s")
        for style in ["postgres", "postgres_verbose", "iso_8601"]:
            with self.subTest(style, seed=SEED):
                program = partial(echo, f"SET IntervalStyle = {style}", "interval")
                found = self.same(partial(program, texts))
                self.same(partial(program, list(found.values())))

    def test_rounded_floats_and_escaped_bytes(self) -> None:
        floats = "0 100 -2.5 0.30000000000000004 999999.5 1e15 123456789.123456789 0.0001 0.000012345678".split()
        for kind, digits in [("float4", 0), ("float8", 0), ("float8", -9), ("float4", -15)]:
            self.same(partial(echo, f"SET extra_float_digits = {digits}", kind, floats))
        self.same(partial(echo, "SET bytea_output = escape", "bytea", ["\\x" + bytes(range(256)).hex()]))


class ZoneOfTheClient(Comparison):
    TABLE = "CREATE TABLE t (id INT PRIMARY KEY, at TIMESTAMPTZ, wall TIMESTAMP)"

    def write(self, node: Endpoint, column: str, suffix: str = "", first: str = "SELECT 1") -> list[tuple[int, int]]:
        """Writes 09:00 from New York in each way. Returns the stored hour in UTC, and the number of warnings."""
        text, insert, found = f"2024-07-01 09:00{suffix}", f"INSERT INTO t (id, {column}) VALUES", []
        os.environ["PGTZ"] = "America/New_York"
        try:
            connection = node.connect()
        finally:
            del os.environ["PGTZ"]

        def copy() -> None:
            with connection.cursor().copy(f"COPY t (id, {column}) FROM STDIN") as rows:
                rows.write(f"1\t{text}\n2\t{text}\n")

        ways: list[Callable[[], object]] = [
            copy,
            lambda: connection.execute(f"{insert} (1, '{text}')"),
            lambda: connection.execute(f"{insert} (1, %s)", [text]),
            lambda: connection.execute(f"{insert} (1, %s)", [datetime.fromisoformat(text)]),
        ]
        warnings: list[str | None] = []
        with connection:
            connection.execute(first)
            connection.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
            for way in ways:
                way()
                found.append((node.execute(f"DELETE FROM t WHERE id < 3 RETURNING {column}")[0][0].hour, len(warnings)))
                warnings.clear()
        return found

    def test_it_applies_to_instants_without_an_offset_until_the_session_sets_another(self) -> None:
        with started() as node:
            node.execute(self.TABLE)
            self.assertEqual(self.write(node, "at"), [(13, 0)] * 4)
            self.assertEqual(self.write(node, "wall"), [(9, 0)] * 4)
            self.assertEqual(self.write(node, "at", "-04:00"), [(13, 0)] * 4)
            self.assertEqual(self.write(node, "at", first="SET TIME ZONE 'UTC'"), [(9, 0)] * 4)
