"""Tests handles and records that many threads share. In a free-threaded interpreter, the threads run in parallel."""

import asyncio
import collections
import concurrent.futures
import contextlib
import dataclasses
import gc
import itertools
import threading
import time

import hstreamdb
from server_process import run
from table_case import TableCase
from timing import HANG_SECONDS

THREADS = 8


@dataclasses.dataclass
class Reading:
    thread: int
    n: int


def in_threads(work):
    """Calls `work` with the number of each thread, at the same time, and returns the results."""
    barrier = threading.Barrier(THREADS, timeout=HANG_SECONDS)

    def start(thread):
        barrier.wait()
        return work(thread)

    with concurrent.futures.ThreadPoolExecutor(THREADS) as pool:
        return list(pool.map(start, range(THREADS)))


def row(thread, n):
    return {"thread": thread, "n": n, "text": "%d-%d" % (thread, n), "list": [n], "inner": {"n": n}, "f%d" % thread: 1}


class SharedObjects(TableCase):
    def test_a_producer_keeps_the_order_of_each_thread(self):
        self.new_stream(shard_count=3)

        def work(thread):
            receipts = []
            for n in range(0, 300, 3):
                receipts.append(producer.submit(row(thread, n), key=str(thread)))
                receipts.append(producer.submit_many([row(thread, n + 1), row(thread, n + 2)], str(thread)))
                if n % 90 == 0:
                    producer.flush()
                    gc.collect(0)
            return receipts

        with self.client.producer(self.stream, on_batch=lambda _: None) as producer:
            receipts = list(itertools.chain(*in_threads(work)))
            results = in_threads(lambda _: [receipt.result(HANG_SECONDS) for receipt in receipts])
        self.assertEqual(results, results[:1] * THREADS)
        values = [record.value() for record in self.records()]
        for thread in range(THREADS):
            own = [value for value in values if value["thread"] == thread]
            self.assertEqual(own, [row(thread, n) for n in range(300)])

    def test_a_consumer_gives_each_record_to_one_thread(self):
        with self.client.producer(self.stream, codec=Reading, batch_max_records=5) as producer:
            in_threads(lambda thread: producer.append_many([Reading(thread, n) for n in range(100)]))
        self.client.create_subscription(self.stream, self.stream, offset="earliest")
        seen, deadline = [], time.monotonic() + HANG_SECONDS

        def work(_):
            while len(seen) < THREADS * 100 and time.monotonic() < deadline:
                with contextlib.suppress(hstreamdb.errors.TimeoutError):
                    for record in consumer.next_batch(timeout=0.05):
                        seen.append(dataclasses.astuple(record.value()))
                        record.ack()

        with self.client.consumer(self.stream, codec=Reading) as consumer:
            in_threads(work)
        self.assertEqual(sorted(seen), list(itertools.product(range(THREADS), range(100))))

    def test_handlers_share_a_producer(self):
        self.client.append_many(self.stream, [row(0, n) for n in range(1000)], [str(n) for n in range(1000)])
        self.client.create_subscription(self.stream, self.stream, offset="earliest")
        subscription, handled = self.stream, []
        self.new_stream()

        def handle(record):
            producer.submit(record.value())
            handled.append(record.id)
            if len(handled) >= 1000:
                consumer.stop()

        with self.client.producer(self.stream) as producer, self.client.consumer(subscription) as consumer:
            consumer.run_records(handle, concurrency=THREADS)
        self.assertEqual(sorted(record.value()["n"] for record in self.records()), list(range(1000)))

    def test_batches_and_records_decode_alike_in_all_threads(self):
        rows = [row(n % 3, n) for n in range(600)]
        for start in range(0, len(rows), 20):
            self.client.append_many(self.stream, rows[start : start + 20])
        with self.reader() as reader:
            batches = list(reader)

        def work(_):
            records = [record for batch in batches for record in batch.records]
            self.assertEqual([record.value() for record in records], rows)
            self.assertEqual([value for batch in batches for value in batch.values()], rows)
            return [(id(record), record.id, record.payload, record.row()) for record in records]

        results = in_threads(work)
        self.assertEqual(results, results[:1] * THREADS)

    def test_the_rows_of_a_query_are_divided_among_threads(self):
        self.new_stream([{"n": n} for n in range(3000)])
        with self.client.select("SELECT n FROM " + self.stream) as rows:
            numbers = in_threads(lambda _: [each["n"] for each in rows])
        self.assertEqual(sorted(itertools.chain(*numbers)), list(range(3000)))

    def test_a_dict_is_encoded_while_other_threads_change_it(self):
        shared = {"k%d" % n: [{"text": "x" * 100}] for n in range(8)}
        is_done = threading.Event()

        def change(thread):
            for n in itertools.takewhile(lambda _: not is_done.is_set(), itertools.count()):
                shared["k%d" % (n % 8)] = [{"text": "x" * (100 + n % 50)} for _ in range(3)]
                shared["extra%d" % thread] = []
                del shared["extra%d" % thread]
                if n % 100 == 0:
                    time.sleep(0)

        def encode():
            try:
                for _ in range(1000):
                    value = hstreamdb.ReceivedRecord(shared).json()
                    self.assertEqual({item["text"].strip("x") for items in value.values() for item in items}, {""})
            finally:
                is_done.set()

        in_threads(lambda thread: change(thread) if thread else encode())

    def test_each_thread_runs_its_own_event_loop(self):
        async def main(thread):
            async with await self.connect() as client, client.producer(self.stream) as producer:
                return await asyncio.gather(*(producer.append(row(thread, n)) for n in range(100)))

        ids = in_threads(lambda thread: run(main(thread)))
        stored = collections.defaultdict(list)
        for record in self.records():
            stored[record.value()["thread"]].append(record.id)
        self.assertEqual(ids, [stored[thread] for thread in range(THREADS)])
