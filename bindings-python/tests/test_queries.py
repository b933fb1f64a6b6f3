"""Tests the values, warnings and lifetime of `query`. The conformance scenarios cover plain rows."""

import asyncio
import enum
import time
import uuid
import warnings
from datetime import date, datetime, timedelta, timezone
from datetime import time as time_of_day
from decimal import Decimal
from typing import Any, List

import hstreamdb
import hstreamdb.sync
from hstreamdb.testing import Server
from server_process import ServerTestCase, run
from timing import HANG_SECONDS

#: The source field `at` is not a time, so the query drops every row.
DROPPING = "SELECT COUNT(*) AS n FROM TUMBLE(%s, at, INTERVAL 1 MINUTE) EMIT CHANGES"


class Level(enum.IntEnum):
    HIGH = 3


def setUpModule() -> None:
    """Other modules expect the shared server to have no queries or views."""
    global server
    server = Server()


def tearDownModule() -> None:
    server.stop()


class WithStream(ServerTestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.url = server.url

    def setUp(self) -> None:
        self.client = self.connect_sync()
        self.addCleanup(self.client.close)
        self.stream = self.unique().replace("-", "_")
        self.client.create_stream(self.stream)

    def assert_query_ends(self) -> None:
        """A stream cannot be deleted while a query reads it."""
        deadline = time.monotonic() + HANG_SECONDS
        while True:
            try:
                return self.client.delete_stream(self.stream)
            except hstreamdb.FailedPreconditionError:
                self.assertLess(time.monotonic(), deadline, "the query is still running")
                time.sleep(0.02)


class Values(WithStream):
    def echo(self, value: object) -> Any:
        [row] = self.client.query("SELECT $v AS v", {"v": value}).all()
        return row["v"]

    def test_values_come_back_as_they_were_passed(self) -> None:
        for value in [
            None,
            True,
            -(2**63),
            2.5,
            "it's",
            b"\x00\xff",
            Decimal("-12.50"),
            Decimal("0.1234567890123456789012345678"),
            date(2026, 1, 2),
            time_of_day(3, 4, 5, 123456),
            datetime(2026, 1, 2, 3, 4, 5, 123456, timezone.utc),
            timedelta(hours=-1),
            timedelta(days=2, seconds=1),
            [date(2026, 1, 2), {"$ref": b"a"}],
        ]:
            with self.subTest(value):
                self.assertEqual(repr(self.echo(value)), repr(value))

    def test_other_values_become_the_nearest_type(self) -> None:
        local, id = datetime(2026, 1, 2, 3), uuid.uuid4()
        for value, native in [
            (10**25, Decimal(10**25)),
            (Decimal("12E+20"), Decimal(12 * 10**20)),
            (Level.HIGH, 3),
            (bytearray(b"a"), b"a"),
            ((1, {2}), [1, [2]]),
            (id, str(id)),
            (local, local.astimezone(timezone.utc)),
        ]:
            self.assertEqual(repr(self.echo(value)), repr(native))
        self.assertEqual(self.client.query("SELECT INTERVAL 1 MONTH AS v").all(), [{"v": "P1M"}])

    def test_an_error_names_the_parameter(self) -> None:
        cycle: List[object] = []
        cycle += [cycle, cycle]
        for value, reason in [
            (object(), "type object has no SQL type"),
            (float("nan"), "no NaN"),
            (Decimal("1e9999"), "exponent"),
            (Decimal("Infinity"), "finite"),
            ("\ud800", "surrogate"),
            (time_of_day(1, tzinfo=timezone.utc), "no time zone"),
            ({(1,): 2}, "key"),
            (cycle, "nested deeper"),
        ]:
            with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, r"parameter \$2\.a\[0\].*" + reason):
                self.client.query("SELECT $1, $2", [1, {"a": [value]}])
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "not str"):
            self.client.query("SELECT $1", "a")

    def test_rows_and_result_records_are_in_column_order(self) -> None:
        select = "SELECT n AS z, DATE '2026-01-02' AS a FROM " + self.stream
        self.client.execute("CREATE STREAM %s_out AS %s;" % (self.stream, select))
        rows = self.client.query(select + " EMIT CHANGES LIMIT 1")
        self.client.append(self.stream, {"n": 7})
        self.assertEqual([rows.columns] + [list(row) for row in rows], [["z", "a"]] * 2)
        with self.client.stream_reader(self.stream + "_out") as reader:
            batch = next(reader)
        self.assertEqual(batch.rows(), [{"z": 7, "a": date(2026, 1, 2)}])
        self.assertEqual(batch.records[0].row(), {"z": 7, "a": date(2026, 1, 2)})


class Warnings(WithStream):
    def test_a_waiting_read_warns_once_at_the_line_of_the_caller(self) -> None:
        async def main() -> Any:
            async with self.connect() as client, client.query(DROPPING % self.stream) as rows:

                async def read() -> Any:
                    return await rows.next_batch()

                reading = asyncio.ensure_future(read())
                for count in (1, 2):
                    await client.append(self.stream, {"at": "soon"})
                    while not caught or rows.warnings[0].rows < count:
                        await asyncio.sleep(0.02)
                await client.append(self.stream, {"at": "2026-01-02T03:04:05Z"})
                return await reading

        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always", hstreamdb.QueryWarning)
            self.assertEqual(run(main())[0]["n"], 1)
        self.assertEqual([(each.category, each.filename) for each in caught], [(hstreamdb.QueryWarning, __file__)])

    def test_a_warning_that_is_raised_loses_no_row(self) -> None:
        self.client.execute("CREATE VIEW {0}_sum AS SELECT SUM(n) AS n FROM {0};".format(self.stream))
        self.client.append(self.stream, {"n": 0})
        rows = self.client.query("SELECT 1 / n AS n FROM %s_sum" % self.stream)
        with warnings.catch_warnings():
            warnings.simplefilter("error", hstreamdb.QueryWarning)
            with self.assertRaisesRegex(hstreamdb.QueryWarning, "zero"):
                next(rows)
            self.assertEqual(list(rows), [{"n": None}])


class Lifetime(WithStream):
    def test_query_sees_records_appended_after_the_call(self) -> None:
        sql = "SELECT n FROM %s EMIT CHANGES LIMIT 1" % self.stream

        async def main() -> None:
            async with self.connect() as client:
                for n in range(5):
                    rows = client.query(sql)
                    await client.append(self.stream, {"n": n})
                    self.assertEqual(await rows.all(), [{"n": n}])
                rows = client.query(sql)
                await client.execute("INSERT INTO %s (n) VALUES (5);" % self.stream)
                self.assertEqual(await rows.all(), [{"n": 5}])

        run(main())

    def test_cancelling_ends_the_query(self) -> None:
        sql = "SELECT n FROM %s EMIT CHANGES LIMIT 1" % self.stream

        async def main() -> None:
            async with self.connect() as client:
                kept = [client.query(sql) for _ in range(3)]
                await kept[0].close()
                for rows, seconds in zip(kept[1:], (0.001, 0.3)):
                    with self.assertRaises(asyncio.TimeoutError):
                        await asyncio.wait_for(rows.all(), seconds)
                self.assert_query_ends()

        run(main())

    def test_all_refuses_a_query_without_an_end(self) -> None:
        rows = self.client.query("SELECT n FROM " + self.stream)
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "no last row"):
            rows.all()
        self.assert_query_ends()

    def test_every_loop_raises_the_error_until_close(self) -> None:
        rows = self.client.query("SELECT n FROM " + self.stream)
        self.client.delete_stream(self.stream, force=True)
        for _ in range(2):
            with self.assertRaisesRegex(hstreamdb.HStreamError, "deleted"):
                list(rows)
        rows.close()
        self.assertEqual(list(rows), [])
