"""Tests that a handler's call ends with the work that it returns, in every runner."""

import asyncio
import concurrent.futures
import multiprocessing.pool
import time
from typing import Any, Callable, List
from unittest import mock

import hstreamdb
from server_process import run
from subscription_case import SubscriptionCase
from timing import HANG_SECONDS

Handler = Callable[[hstreamdb.ReceivedRecord], Any]


def work(record: hstreamdb.ReceivedRecord) -> None:
    time.sleep(0.01)
    if record.payload == b"bad":
        raise KeyError("on purpose")


async def later(function: Handler, record: hstreamdb.ReceivedRecord) -> Any:
    await asyncio.sleep(0)
    return function(record)


class ReturnedWork(SubscriptionCase):
    def run_with(self, runner: Any, name: str, handler: Handler) -> None:
        async def main() -> None:
            async with self.connect() as client, client.consumer(name) as consumer:
                await consumer.run_records(handler, on_error="stop")

        if runner == "asyncio":
            run(main())
        else:
            with self.client.consumer(name) as consumer:
                consumer.run_records(handler, on_error="stop", concurrency=runner)

    def check(self, runners: List[Any], handlers: List[Handler], cause: type = KeyError) -> None:
        """Checks that the failure of the second record stops the run, and that only the first is acknowledged."""
        for runner in runners:
            for number, handler in enumerate(handlers):
                name = self.subscribe([b"good", b"bad"])
                with self.subTest(runner=runner, handler=number):
                    with self.assertLogs("hstreamdb.handler"), self.assertRaises(hstreamdb.ClosedError) as caught:
                        self.run_with(runner, name, handler)
                    self.assertIsInstance(caught.exception.__cause__, cause)
                    with self.client.consumer(name) as consumer:
                        self.assertEqual(consumer.next_batch(HANG_SECONDS).payloads, [b"bad"])

    def test_the_work_of_threads(self) -> None:
        with concurrent.futures.ThreadPoolExecutor(2) as pool, multiprocessing.pool.ThreadPool(1) as other:
            handlers: List[Handler] = [
                lambda record: pool.submit(work, record),
                lambda record: pool.submit(pool.submit, work, record),
                lambda record: {"count": 1, "jobs": [pool.submit(work, record)]},
                lambda record: {"job": pool.submit(work, record)}.values(),
                lambda record: other.apply_async(work, [record]),
            ]
            self.check([1, 2, "asyncio"], handlers)

    def test_awaitables_in_results(self) -> None:
        class Handle:
            def __await__(self) -> Any:
                return later(lambda _: self, None).__await__()

        handlers: List[Handler] = [
            lambda record: later(lambda _: later(work, record), record),
            lambda record: later(lambda _: asyncio.ensure_future(later(work, record)), record),
            lambda record: (Handle(), later(work, record)),
        ]
        self.check(["asyncio"], handlers)

    def test_receipts_do_not_wait_for_the_linger_time(self) -> None:
        streams = {b"good": self.subscribe(), b"bad": self.subscribe()}
        linger = {"batch_max_age_ms": 10_000 * HANG_SECONDS}
        out = {payload: self.client.producer(stream, **linger).open() for payload, stream in streams.items()}
        self.client.delete_stream(streams[b"bad"], force=True)
        handlers: List[Handler] = [
            lambda record: out[record.payload].append_nowait(record),
            lambda record: out[record.payload].submit_many([record]),
            lambda record: [out[record.payload].submit(record) for _ in range(3)],
        ]
        self.check([1, 2, "asyncio"], handlers, hstreamdb.NotFoundError)
        self.assertEqual([record.id.batch_index for record in self.read(streams[b"good"], 15)], [0, 0, 0, 1, 2] * 3)

    def test_calls_do_not_wait_for_receipts_up_to_a_bound(self) -> None:
        payloads = [b"%d" % number for number in range(2100)]
        name, copy = self.subscribe([*payloads, b"end"]), self.subscribe()

        def handle(record: hstreamdb.ReceivedRecord) -> Any:
            if record.payload == b"end":
                raise KeyboardInterrupt
            return out.submit(record)

        with self.client.producer(copy, batch_max_age_ms=10_000 * HANG_SECONDS, batch_max_records=5000) as out:
            with self.client.consumer(name) as consumer, self.assertRaises(KeyboardInterrupt):
                consumer.run_records(handle)
            stored = self.read(copy, len(payloads))
        self.assertEqual([record.payload for record in stored], payloads)
        self.assertEqual(max(record.id.batch_index for record in stored), 2047)
        with self.client.consumer(name) as consumer:
            self.assertEqual(consumer.next_batch(HANG_SECONDS).payloads, [b"end"])

    def test_a_failed_receipt_takes_the_failure_path_without_a_retry(self) -> None:
        name, seen, failures = self.subscribe([b"large", b"end"], max_deliveries=5), [], []

        def handle(record: hstreamdb.ReceivedRecord) -> Any:
            seen.append(record.payload)
            if record.payload == b"end":
                return consumer.stop()
            receipt = out.submit_many([b"x" * 2_000_000])
            receipt.exception()
            return receipt

        with self.client.producer(self.subscribe()) as out, self.client.consumer(name) as consumer:
            with self.assertLogs("hstreamdb.handler"):
                consumer.run_records(handle, retries=3, on_error="reject", on_failure=failures.append)
        self.assertEqual((seen, [each.work.payload for each in failures]), ([b"large", b"end"], [b"large"]))
        self.assertIn("InvalidArgumentError", self.read(name + "_dead", 1)[0].attributes["dead-letter-reason"])

    def test_work_that_cannot_run_stops_the_consumer(self) -> None:
        def if_bad(handler: Handler) -> Handler:
            return lambda record: record.payload == b"bad" and handler(record)

        self.check([1], [if_bad(lambda each: [later(work, each)]), if_bad(lambda each: map(work, [each]))], TypeError)
        self.check(["asyncio"], [if_bad(lambda each: later(lambda _: (work(each) for _ in "a"), each))], TypeError)

    def test_a_stop_waits_for_the_work_but_not_without_end(self) -> None:
        name = self.subscribe([b"good", b"endless"])
        with concurrent.futures.ThreadPoolExecutor(1) as pool, self.client.consumer(name) as consumer:
            consumer.run_records(lambda _: (consumer.stop(), pool.submit(time.sleep, 0.3)))
        with mock.patch("hstreamdb._returned_work._MAX_CANCELLED_WAIT", 0), self.assertLogs("hstreamdb.handler"):
            with self.client.consumer(name) as consumer:
                consumer.run_records(lambda _: (consumer.stop(), concurrent.futures.Future()))
        with self.client.consumer(name) as consumer:
            self.assertEqual(consumer.next_batch(HANG_SECONDS).payloads, [b"endless"])
