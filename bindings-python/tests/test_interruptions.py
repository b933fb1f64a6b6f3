"""Tests handlers whose records are lost to a seek or a restart, and handlers that exceed their time limit."""

import asyncio
import threading
import time
from typing import Any, List, Tuple

import hstreamdb
from hstreamdb import HandlerContext, ReceivedRecord
from hstreamdb.testing import Server
from server_process import run
from subscription_case import SubscriptionCase
from timing import HANG_SECONDS, LONG_MS, wait_until

#: The time limit of handlers. It also applies to those that return at once, so it must outlast a busy machine's delays.
LIMIT_MS = 2000


class LostRecords(SubscriptionCase):
    def test_a_seek_interrupts_the_handler_and_no_skipped_record_starts(self) -> None:
        name, seen, failures = self.subscribe([b"skipped"] * 20_000), [], []

        def handle(record: ReceivedRecord, context: HandlerContext) -> None:
            seen.append((record.payload, context.is_cancelled))
            if record.payload == b"new":
                consumer.stop()
                return
            self.client.seek_subscription(name, "latest", force=True)
            context.cancelled()
            seen.append((context.is_cancelled, context.is_stopping))
            self.client.append(name, b"new")
            raise RuntimeError("interrupted")

        with self.client.consumer(name) as consumer, self.assertLogs("hstreamdb.handler"):
            consumer.run_records(handle, with_context=True, on_failure=failures.append, on_error="stop")
        self.assertEqual((seen, failures), ([(b"skipped", False), (True, False), (b"new", False)], []))

    def test_after_a_restart_no_record_starts_behind_a_later_one_of_its_key(self) -> None:
        server = Server()
        self.addCleanup(server.stop)
        started: List[int] = []

        async def main() -> None:
            began, release = asyncio.Event(), asyncio.Event()

            async def slow(record: ReceivedRecord, context: HandlerContext) -> None:
                started.append(int(record.payload))
                began.set()
                await context.cancelled()
                await release.wait()

            def fast(record: ReceivedRecord) -> None:
                started.append(int(record.payload))
                if set(started) == set(range(15)):
                    release.set()

            async with hstreamdb.connect(server.url, retry_base_ms=LONG_MS, retry_max_ms=LONG_MS) as client:
                await client.create_stream("s")
                await client.create_subscription("s", "s", offset="earliest", strict_order=True, ack_timeout_secs=1)
                await client.append_many("s", [b"%d" % number for number in range(15)], list("abcde") * 3)
                first = await client.consumer("s", lease_ms=1000)
                runs = [asyncio.ensure_future(first.run_records(slow, with_context=True))]
                await began.wait()
                await asyncio.get_running_loop().run_in_executor(None, server.restart)
                async with hstreamdb.connect(server.url) as other, other.consumer("s") as second:
                    runs.append(asyncio.ensure_future(second.run_records(fast)))
                    await release.wait()
                    while first.stats.running_handlers:
                        await asyncio.sleep(0.005)
                await first.stop(0.1)
                await asyncio.gather(*runs)

        run(main())
        for key in range(5):
            of_key = [number for number in started if number % 5 == key]
            self.assertEqual(of_key, sorted(of_key))


class TimeLimit(SubscriptionCase):
    def setUp(self) -> None:
        super().setUp()
        self.name = self.subscribe([b"stuck", b"next"], max_deliveries=2)
        self.events: List[Tuple[Any, ...]] = []
        self.options = {"with_context": True, "max_ack_extension_ms": LIMIT_MS, "retries": 3, "on_failure": self.nack}

    def nack(self, failure: Any) -> str:
        self.events.append((failure.work.payload, type(failure.error)))
        return "nack"

    def assert_failed_once(self) -> None:
        failure = (b"stuck", hstreamdb.errors.TimeoutError)
        self.assertEqual(self.events, [(b"stuck", 1), failure, (b"next", 1), (b"stuck", 2)])

    def test_a_coroutine_is_cancelled(self) -> None:
        signals = []

        async def main() -> None:
            async def handle(record: ReceivedRecord, context: HandlerContext) -> None:
                self.events.append((record.payload, record.delivery_count))
                if record.delivery_count == 2:
                    await consumer.stop()
                elif record.payload == b"stuck":
                    try:
                        await asyncio.Event().wait()
                    except asyncio.CancelledError:
                        signals.append((context.is_cancelled, context.is_stopping))
                        raise

            async with self.connect() as client, client.consumer(self.name) as consumer:
                await consumer.run_records(handle, **self.options)

        with self.assertLogs("hstreamdb.handler", "ERROR") as logged:
            run(main())
        self.assert_failed_once()
        self.assertEqual(signals, [(True, False)])
        self.assertEqual([each.exc_info[0] for each in logged.records], [hstreamdb.errors.TimeoutError])

    def test_the_calling_thread_is_signalled(self) -> None:
        def handle(record: ReceivedRecord, context: HandlerContext) -> None:
            self.events.append((record.payload, record.delivery_count))
            if record.delivery_count == 2:
                consumer.stop()
            elif record.payload == b"stuck":
                context.cancelled()
                raise RuntimeError("giving up")

        with self.client.consumer(self.name) as consumer, self.assertLogs("hstreamdb.handler"):
            consumer.run_records(handle, **self.options)
        self.assert_failed_once()

    def test_a_stuck_thread_frees_its_shard_and_its_record_waits_for_it(self) -> None:
        has_ended = threading.Event()

        def handle(record: ReceivedRecord, context: HandlerContext) -> None:
            self.events.append((record.payload, record.delivery_count))
            if record.delivery_count == 2:
                self.assertTrue(has_ended.is_set())
                consumer.stop()
            elif record.payload == b"stuck":
                wait_until(lambda: len(self.events) >= 3 and consumer.stats.redelivered_records > 0)
                time.sleep(0.1)
                has_ended.set()

        with self.client.consumer(self.name) as consumer, self.assertLogs("hstreamdb.handler"):
            consumer.run_records(handle, concurrency=2, **self.options)
        self.assert_failed_once()

    def test_stuck_threads_are_replaced_and_do_not_delay_the_end_of_the_run(self) -> None:
        name = self.subscribe([b"stuck", b"stuck", b"1", b"2"], max_deliveries=5)
        release, together, done = threading.Event(), threading.Barrier(2, timeout=HANG_SECONDS), []
        self.addCleanup(release.set)

        def handle(record: ReceivedRecord) -> None:
            if record.payload == b"stuck":
                release.wait()
            else:
                together.wait()
                consumer.stop()
            done.append(record.payload)

        with self.client.consumer(name) as consumer, self.assertLogs("hstreamdb.handler"):
            consumer.run_records(handle, concurrency=2, ordered=False, max_ack_extension_ms=LIMIT_MS, on_error="reject")
        self.assertEqual(sorted(done), [b"1", b"2"])
        reasons = [record.attributes["dead-letter-reason"] for record in self.read(name + "_dead", 2)]
        self.assertEqual(
            ["exceeded max_ack_extension_ms (%d)" % LIMIT_MS in reason for reason in reasons], [True, True]
        )
