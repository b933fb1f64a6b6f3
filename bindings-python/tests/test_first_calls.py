"""Tests `execute`, `records`, `to_pandas`, and the messages about the mistakes of first programs."""

import asyncio
from dataclasses import dataclass
from datetime import timedelta

import hstreamdb
from hstreamdb.testing import Server
from server_process import run
from subscription_case import SubscriptionCase
from table_case import TableCase, library


@dataclass
class Item:
    n: int


class Execute(TableCase):
    def test_a_result_has_rows_a_count_and_columns(self) -> None:
        async def main() -> None:
            async with self.connect() as client:
                table = self.stream + "_t"
                self.assertIsNone((await client.execute(f"CREATE TABLE {table} (n INT PRIMARY KEY, a TEXT)")).row_count)
                inserted = await client.execute(f"INSERT INTO {table} (n) VALUES ($1), ($2)", [1, 2])
                self.assertEqual((inserted.rows, inserted.row_count), ([], 2))
                self.assertEqual(repr(inserted), "QueryResult([], row_count=2)")
                found = await client.execute(f"SELECT * FROM {table} WHERE n = :n", {"n": 2}, codec=Item)
                self.assertEqual((found, found.row_count, found.columns), ([Item(2)], 1, ["n", "a"]))
                with self.assertRaises(hstreamdb.CodecError) as raised:
                    await client.execute(f"DELETE FROM {table} RETURNING a", codec=Item)
                self.assertTrue(raised.exception.may_have_been_applied)

        run(main())

    def test_a_warning_is_issued_at_the_call(self) -> None:
        self.new_stream([{"n": 0}])
        with self.assertWarnsRegex(hstreamdb.QueryWarning, "zero") as issued:
            result = self.client.execute(f"SELECT 1 / n AS n FROM {self.stream}")
        self.assertEqual((result.warnings, issued.filename), ([issued.warning], __file__))


class Records(TableCase):
    def test_leaving_a_loop_loses_no_record(self) -> None:
        self.new_stream([Item(n) for n in range(4)])
        with self.reader(codec=Item) as reader:
            self.assertEqual([next(reader.records()).value() for _ in range(2)], [Item(0), Item(1)])
            self.assertRaises(hstreamdb.FailedPreconditionError, reader.next_batch)
        self.assertEqual(list(reader.records()), [])
        self.assertEqual([record.value()["n"] for record in self.reader(from_=reader.position).records()], [2, 3])

    def test_a_cancelled_wait_loses_no_record(self) -> None:
        async def main() -> None:
            async with self.connect() as client, client.stream_reader(self.stream, max_batches=1) as reader:
                waiting = asyncio.ensure_future(reader.records().__anext__())
                await asyncio.sleep(0)
                self.client.append_many(self.stream, [b"1", b"2"])
                waiting.cancel()
                self.assertEqual([record.payload async for record in reader.records()], [b"1", b"2"])
                self.assertRaisesRegex(TypeError, "async for", list, reader.records())

        run(main())


class ConsumerRecords(SubscriptionCase):
    def test_leaving_a_loop_returns_the_rest_of_its_batch_without_an_attempt(self) -> None:
        name = self.subscribe([b"1", b"2", b"3"])
        with self.client.consumer(name) as consumer:
            first = next(consumer.records())
            first.ack()

        async def rest() -> object:
            seen = []
            async with self.connect() as client, client.consumer(name) as consumer:
                async for record in consumer.records():
                    seen.append((record.payload, record.delivery_count))
                    record.ack()
                    if len(seen) == 2:
                        await consumer.stop()
            return seen

        self.assertEqual((first.payload, run(rest())), (b"1", [(b"2", 1), (b"3", 1)]))


class Frames(TableCase):
    def setUp(self) -> None:
        self.pd, self.pa = library("pandas"), library("pyarrow")
        super().setUp()

    def test_every_source_gives_a_frame_with_only_its_columns(self) -> None:
        async def read() -> object:
            async with self.connect() as client:
                return await client.select(sql).to_pandas()

        for records, expected in (([], {}), ([Item(1)], {"n": [1]})):
            self.new_stream(records)
            sql = f"SELECT * FROM {self.stream}"
            for frame in (self.reader().to_pandas(), self.client.execute(sql).to_pandas(), run(read())):
                self.assertEqual(frame.to_dict("list"), expected)

    def test_an_unnamed_index_is_omitted_or_reported(self) -> None:
        frame = self.pd.DataFrame({"n": [1, 2, None, 4]}).dropna()
        with self.assertLogs("hstreamdb", "WARNING") as logs, self.client.producer(self.stream) as producer:
            producer.append_table(frame)
        self.assertRegex("".join(logs.output), 'stored as the field "__index_level_0__"')
        self.stream += "_declared"
        self.client.execute(f"CREATE STREAM {self.stream} (n INT)")
        for table in (frame, self.pa.table(frame)):
            self.append(table, convert=True)
        self.assertEqual([record.row() for record in self.records()], frame.to_dict("records") * 2)


class Messages(SubscriptionCase):
    def test_errors_name_the_right_call(self) -> None:
        self.assertRaisesRegex(AttributeError, r"reader\.records", getattr, hstreamdb.ReceivedBatch([b"1"]), "value")
        with self.client.producer(self.subscribe()) as producer:
            self.assertRaisesRegex(TypeError, "codec=Item", producer.append, Item(1))

    def test_a_failure_names_its_next_step_and_an_ignored_assertion_warns(self) -> None:
        def handle(record: hstreamdb.ReceivedRecord) -> None:
            if record.payload == b"last":
                consumer.stop()
            raise AssertionError

        with self.client.consumer(self.subscribe([b"1", b"last"])) as consumer:
            with self.assertLogs("hstreamdb.handler") as logs, self.assertWarnsRegex(RuntimeWarning, "until_caught_up"):
                consumer.run_records(handle, retries=1, retry_base_ms=1)
        steps = "|".join(record.getMessage().partition("(attempt ")[2] for record in logs.records)
        self.assertRegex(steps, r"^1\); retrying\|1, try 2\); nacked, next delivery in about \d+ s\|1\)$")

    def test_an_append_without_a_server_ends_at_its_timeout(self) -> None:
        with Server() as server, hstreamdb.sync.connect(server.url, lazy_connect=True) as client:
            server.pause()
            with self.assertRaises(hstreamdb.TimeoutError) as raised:
                client.append("s", b"1", timeout=timedelta(microseconds=1))
            server.resume()
        self.assertFalse(raised.exception.may_have_been_applied)

    def test_a_statement_waits_for_a_server_until_its_timeout(self) -> None:
        with Server() as server, hstreamdb.sync.connect(server.url, total_timeout_ms=3_600_000) as client:
            server.kill()
            with self.assertRaises((hstreamdb.UnavailableError, hstreamdb.TimeoutError)):
                client.execute("SELECT 1", timeout=0.2)
