"""Tests readers, queries and producers with the libraries that exchange Arrow streams."""

import asyncio
import datetime
import itertools
import subprocess
import sys
import textwrap
import threading
import unittest
import warnings
from decimal import Decimal

import hstreamdb
from server_process import run
from table_case import TableCase, library
from timing import HANG_SECONDS, until

ROWS = [{"n": n, "user": "user-%d" % (n % 3)} for n in range(100)]


class WithoutLibraries(TableCase):
    def test_a_reader_is_appended_to_another_stream(self):
        rows = [{"at": {"$timestamp": "2026-01-31T13:00:00Z"}, **row} for row in ROWS]
        self.new_stream(rows)
        source = self.reader()
        self.new_stream()
        self.assertEqual(self.append(source, key="user"), 100)
        self.assertEqual([(each.key, each.json()) for each in self.records()], [(row["user"], row) for row in rows])

    def test_a_source_without_an_end_is_refused(self):
        self.new_stream(ROWS)
        with self.client.stream_reader(self.stream) as reader:
            with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, 'no end; create it with until="latest"'):
                reader.__arrow_c_stream__()
            self.assertEqual(reader.next_batch().values()[0], ROWS[0])
        with self.client.query("SELECT * FROM " + self.stream) as rows:
            with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "no last row; use select"):
                rows.__arrow_c_stream__()

    def test_a_table_and_a_loop_do_not_share_records(self):
        self.new_stream(ROWS)
        for source in (self.reader(), self.client.select("SELECT * FROM " + self.stream)):
            source.__arrow_c_stream__()
            with self.assertRaisesRegex(hstreamdb.FailedPreconditionError, "being read as a table"):
                source.next_batch()
        rows = self.client.select("SELECT * FROM " + self.stream)
        next(rows)
        with self.assertRaisesRegex(hstreamdb.FailedPreconditionError, "a loop has begun"):
            rows.__arrow_c_stream__()

    def test_errors_of_the_start_keep_their_class(self):
        for source in (self.client.stream_reader("absent", until="latest"), self.client.select("SELECT * FROM absent")):
            with self.assertRaises(hstreamdb.NotFoundError):
                source.__arrow_c_stream__()
        with self.assertRaisesRegex(TypeError, "__arrow_c_stream__.* got list"):
            self.append([{"n": 1}])


class Libraries(TableCase):
    def test_pyarrow_reads_every_bounded_source(self):
        pa = library("pyarrow")
        self.client.append_many(self.stream, ROWS, "key")
        for source in (
            self.client.key_reader(self.stream, "key"),
            self.client.stream_reader(self.stream, max_batches=1),
            self.client.select("SELECT * FROM " + self.stream),
            self.client.query("SELECT * FROM %s EMIT CHANGES LIMIT 100 WITH (START = EARLIEST)" % self.stream),
        ):
            self.assertEqual(pa.table(source).to_pylist(), ROWS, source)
        # The stream outlives the object that it came from.
        stream = pa.RecordBatchReader.from_stream(self.client.select("SELECT * FROM " + self.stream))
        self.assertEqual(stream.read_all().to_pylist(), ROWS)

    def test_the_first_stream_that_is_read_takes_all_records(self):
        pa = library("pyarrow")
        self.new_stream(ROWS)
        reader = self.reader()
        first, second = (pa.RecordBatchReader.from_stream(reader) for _ in range(2))
        self.assertEqual(second.read_all().to_pylist(), ROWS)
        with self.assertRaisesRegex(pa.ArrowInvalid, "can be read only once"):
            first.read_all()
        with self.assertRaisesRegex(hstreamdb.FailedPreconditionError, "can be read only once"):
            pa.table(reader)

    def test_a_table_continues_at_the_position_of_the_last_one(self):
        pa = library("pyarrow")
        self.new_stream(ROWS[:40])
        with self.reader() as first:
            self.assertEqual(pa.table(first).num_rows, 40)
            self.client.append_many(self.stream, ROWS[40:])
            self.assertEqual(pa.table(self.reader(from_=first.position)).to_pylist(), ROWS[40:])

    def test_polars_appends_and_reads(self):
        pl = library("polars")
        frame = pl.DataFrame(
            {
                "at": [datetime.datetime(2026, 1, 31, tzinfo=datetime.timezone.utc), None],
                "colour": pl.Series(["red", None], dtype=pl.Categorical),
                "local": [datetime.datetime(2026, 1, 31), None],
                "n": pl.Series([1, 2], dtype=pl.UInt8),
                "none": [None, None],
                "price": [Decimal("12.50"), None],
                "size": pl.Series(["L", "S"], dtype=pl.Enum(["S", "L"])),
                "tags": [[{"name": "a" * 20, "none": None}], []],
            }
        )
        self.assertEqual(self.append(frame, key="colour"), 2)
        read = pl.DataFrame(self.reader().as_table(frame.schema))
        self.assertEqual((read.schema, read.to_dicts()), (frame.schema, frame.to_dicts()))
        self.assertEqual(pl.DataFrame(self.reader()).drop("local").to_dicts(), frame.drop("local").to_dicts())
        with self.assertRaisesRegex(pl.exceptions.ComputeError, 'field "colour": the schema has no such field'):
            pl.DataFrame(self.reader().as_table(frame.select("at").schema))
        rows = self.client.select("SELECT SUM(n) AS total, 'x' AS a FROM " + self.stream)
        self.assertEqual(pl.DataFrame(rows).to_dicts(), [{"total": 3, "a": "x"}])

    def test_pandas_appends_and_reads(self):
        pd = library("pandas")
        pa = library("pyarrow")
        times = pd.to_datetime(["2026-01-31", None], utc=True).as_unit("us")
        frame = pd.DataFrame({"at": times, "n": [1.5, float("nan")], "name": ["a", None]})
        self.assertEqual(self.append(frame), 2)
        self.assertEqual(self.records()[1].value(), {"at": None, "n": None, "name": None})
        # pandas 3 has `from_arrow`, but needs Python 3.11.
        from_arrow = getattr(pd.DataFrame, "from_arrow", lambda source: pa.table(source).to_pandas())
        pd.testing.assert_frame_equal(from_arrow(self.reader()), frame)

    def test_pandas_keeps_large_integers_beside_nulls(self):
        _, frames = library("pyarrow"), library("hstreamdb.frames")
        large = 2**60 + 1
        rows = [{"id": large, "ids": [large, None], "small": 1, "user": {"id": -large}}]
        rows.append(dict.fromkeys(rows[0]))
        self.new_stream(rows)
        executed = self.client.execute(f"SELECT * FROM {self.stream}")
        for frame in self.reader().to_pandas(), executed.to_pandas(), frames.rows_from_batches(self.reader()):
            self.assertEqual(frame.to_dict("records")[0], rows[0])
            self.assertEqual(frame["small"].dtype, "float64")

    def test_a_handler_reads_a_table(self):
        pa = library("pyarrow")
        self.new_stream(ROWS)
        self.client.create_subscription(self.stream, self.stream, offset="earliest")
        counts = []
        with self.client.consumer(self.stream) as consumer:
            # pyarrow releases the GIL inside a call from this extension.
            consumer.run(lambda _: (counts.append(pa.table(self.reader()).num_rows), consumer.stop()))
        self.assertEqual(counts, [100])

    def test_the_warnings_of_a_query_are_issued(self):
        pa = library("pyarrow")
        self.new_stream([{"n": 1}, b"not a row"])
        sql = "SELECT n FROM " + self.stream
        with self.assertWarns(hstreamdb.QueryWarning):
            self.assertEqual(pa.table(self.client.select(sql)).num_rows, 1)
        with warnings.catch_warnings(), self.assertRaisesRegex(pa.ArrowInvalid, "QueryWarning"):
            warnings.simplefilter("error")
            pa.table(self.client.select(sql), schema=pa.schema({"n": pa.int64()}))

    def test_an_appended_table_has_one_span(self):
        provider = library("opentelemetry.sdk.trace").TracerProvider()
        exporter = library("opentelemetry.sdk.trace.export.in_memory_span_exporter").InMemorySpanExporter()
        provider.add_span_processor(library("opentelemetry.sdk.trace.export").SimpleSpanProcessor(exporter))
        self.new_stream(ROWS)
        source = self.reader()
        self.new_stream()

        async def main():
            async with await self.connect(tracing=provider) as client:
                async with client.producer(self.stream) as producer:
                    with provider.get_tracer("test").start_as_current_span("outer"):
                        await producer.append_table(source)

        run(main())
        spans = {span.name: span for span in exporter.get_finished_spans()}
        send = spans["send " + self.stream]
        self.assertEqual((len(spans), send.parent.span_id), (2, spans["outer"].context.span_id))
        carried = {record.attributes["traceparent"].split("-")[2] for record in self.records()}
        self.assertEqual(carried, {"%016x" % send.context.span_id})


class Streaming(TableCase):
    def setUp(self):
        self.pa = library("pyarrow")
        super().setUp()

    def test_a_large_table_arrives_in_bounded_chunks(self):
        pa, count = self.pa, 400
        self.new_stream(shard_count=3)
        table = pa.table({"n": range(count), "text": ["x" * 100_000] * count})
        self.assertEqual(self.append(table, key="n"), count)
        with self.reader().as_table(table.schema) as reader:
            chunks = pa.RecordBatchReader.from_stream(reader)
            numbers = chunks.read_next_batch()["n"].to_pylist()
            position = str(reader.position)
            for chunk in chunks:
                self.assertLess(chunk.nbytes, 9 << 20)
                numbers += chunk["n"].to_pylist()
            self.assertNotEqual(str(reader.position), position)
        self.assertEqual(sorted(numbers), list(range(count)))

    def test_missing_fields_count_towards_the_size_of_a_chunk(self):
        self.new_stream([{}] * 300)
        schema = self.pa.schema({"vector": self.pa.list_(self.pa.int8(), 1 << 14)})
        chunks = self.pa.RecordBatchReader.from_stream(self.reader(), schema)
        self.assertEqual([len(chunk) for chunk in chunks], [128, 128, 44])

    def test_a_close_before_the_end_is_an_error(self):
        self.new_stream(ROWS)
        schema = self.pa.schema({"n": self.pa.int64(), "user": self.pa.string()})
        sources = [self.reader(), self.client.select("SELECT * FROM " + self.stream), self.reader()]
        for source, owner in zip(sources, sources[:2] + [self.client]):
            chunks = self.pa.RecordBatchReader.from_stream(source, schema)
            owner.close()
            for _ in range(2):
                with self.assertRaisesRegex(self.pa.ArrowInvalid, "closed before the last record"):
                    chunks.read_next_batch()

    def test_a_deleted_stream_is_an_error(self):
        reader = self.client.stream_reader(self.stream, max_batches=5)
        chunks = self.pa.RecordBatchReader.from_stream(reader, self.pa.schema({"n": self.pa.int64()}))
        self.client.append(self.stream, {"n": 1})
        self.assertEqual(len(chunks.read_next_batch()), 1)
        self.client.delete_stream(self.stream, force=True)
        with self.assertRaisesRegex(self.pa.ArrowInvalid, "not found"):
            chunks.read_all()

    def test_asyncio_reads_and_appends(self):
        pl = library("polars")

        async def main():
            loop = asyncio.get_running_loop()
            async with await self.connect() as client, client.producer(self.stream) as producer:
                # polars waits on another thread, and the loop must run to append the records.
                reader = client.stream_reader(self.stream, max_batches=1).as_table(pl.DataFrame(ROWS).schema)
                frame = loop.run_in_executor(None, pl.DataFrame, reader)
                await asyncio.wait([frame], timeout=0.2)
                self.assertEqual(await producer.append_table(pl.DataFrame(ROWS)), 100)
                self.assertEqual((await frame).to_dicts(), ROWS)
                self.assertEqual(pl.DataFrame(client.select("SELECT * FROM " + self.stream)).to_dicts(), ROWS)

        run(main())

    def test_a_cancelled_append_releases_its_source(self):
        batch, began, released = self.pa.record_batch({"n": [1]}), threading.Event(), threading.Event()

        def endless():
            try:
                began.set()
                yield from itertools.repeat(batch)
            finally:
                released.set()

        async def main():
            async with await self.connect() as client, client.producer(self.stream) as producer:
                append = asyncio.ensure_future(
                    producer.append_table(self.pa.RecordBatchReader.from_batches(batch.schema, endless()))
                )
                await until(began.is_set)
                append.cancel()
                with self.assertRaises(asyncio.CancelledError):
                    await append

        run(main())
        self.assertTrue(released.wait(HANG_SECONDS))


class Processes(TableCase):
    def start(self, program):
        """Starts a program in which `waiting()` returns a reader that waits for records."""
        library("pyarrow")
        head = """
            import hstreamdb.sync, itertools, os, pyarrow as pa, sys, threading, time
            client, stream = hstreamdb.sync.connect(sys.argv[1]), sys.argv[2]
            schema = pa.schema({"n": pa.int64()})
            def waiting():
                return client.stream_reader(stream, max_batches=10**9).open()
            def load_modules(*reads):
                # A first call imports modules, which a signal or the exit must not interrupt.
                for read in reads:
                    read(client.stream_reader(stream, until="latest").as_table(schema))
        """
        command = [sys.executable, "-uc", textwrap.dedent(head) + textwrap.dedent(program), self.url, self.stream]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process

    def output(self, process):
        output = process.communicate(timeout=HANG_SECONDS)[0]
        self.assertEqual(process.returncode, 0, output)
        return output

    def test_ctrl_c_interrupts_and_is_not_swallowed(self):
        library("polars")
        process = self.start("""
            import _thread, polars as pl, signal
            def append(table):
                client.producer(stream).open().append_table(table)
            def interrupt():
                time.sleep(0.3)
                os.kill(os.getpid(), signal.SIGINT)
            large = pa.Table.from_batches([pa.record_batch({"n": range(10_000)})] * 100_000)
            load_modules(pa.table, pl.DataFrame, append)
            for call in (
                lambda: pa.table(waiting()),
                lambda: pa.table(waiting().as_table(schema)),
                lambda: pl.DataFrame(waiting().as_table(schema)),
                lambda: append(waiting().as_table(schema)),
                lambda: append(large),
            ):
                try:
                    _thread.start_new_thread(interrupt, ())
                    try:
                        call()
                    except Exception:
                        for _ in range(1000):
                            time.sleep(0.001)
                except KeyboardInterrupt:
                    print("interrupted")
        """)
        self.assertEqual(self.output(process), "interrupted\n" * 5)

    def test_a_forked_child_cannot_read_and_the_parent_can(self):
        self.new_stream([{"n": 1}])
        process = self.start("""
            import warnings
            warnings.simplefilter("ignore")
            reader = client.stream_reader(stream, until="latest")
            chunks = pa.RecordBatchReader.from_stream(reader)
            if os.fork() == 0:
                for read in (chunks.read_all, lambda: pa.table(reader)):
                    try:
                        read()
                    except Exception as error:
                        print("fork" in str(error))
                del chunks, reader
                os._exit(0)
            print(os.wait()[1], chunks.read_all().num_rows)
        """)
        self.assertEqual(self.output(process), "True\nTrue\n0 1\n")

    def test_the_interpreter_exits_while_threads_read(self):
        library("polars")
        process = self.start("""
            import polars as pl
            unread = waiting().as_table(schema).__arrow_c_stream__()
            reads = pa.table, pl.DataFrame, client.producer(stream).open().append_table
            load_modules(*reads)
            for read in reads:
                threading.Thread(target=read, args=(waiting().as_table(schema),), daemon=True).start()
            time.sleep(0.3)
        """)
        self.assertEqual(self.output(process), "")


if __name__ == "__main__":
    unittest.main()
