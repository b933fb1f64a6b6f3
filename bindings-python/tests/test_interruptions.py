"""Tests handlers whose records are lost to a seek, and handlers that exceed their time limit."""

import asyncio
import threading

import hstreamdb
from hstreamdb import HandlerContext, ReceivedRecord
from server_process import run
from subscription_case import SubscriptionCase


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


class TimeLimit(SubscriptionCase):
    def test_a_coroutine_is_cancelled_and_its_failure_is_a_timeout_error(self) -> None:
        name, signals, failures = self.subscribe([b"stuck"]), [], []

        async def main() -> None:
            async def handle(record: ReceivedRecord, context: HandlerContext) -> None:
                try:
                    await asyncio.Event().wait()
                except asyncio.CancelledError:
                    signals.append((context.is_cancelled, context.is_stopping))
                    raise

            async with self.connect() as client, client.consumer(name) as consumer:
                options = {"call_timeout_ms": 50, "on_failure": failures.append, "on_error": "stop"}
                await consumer.run_records(handle, with_context=True, **options)

        with self.assertLogs("hstreamdb.handler", "ERROR") as logged, self.assertRaises(hstreamdb.HStreamError):
            run(main())
        self.assertEqual(signals, [(True, False)])
        self.assertEqual(
            [(each.work.payload, type(each.error)) for each in failures], [(b"stuck", hstreamdb.TimeoutError)]
        )
        self.assertEqual([each.exc_info[0] for each in logged.records], [hstreamdb.TimeoutError])

    def test_an_overdue_thread_is_counted_and_does_not_delay_the_end_of_the_run(self) -> None:
        release, stats = threading.Event(), []
        self.addCleanup(release.set)

        def stop(failure: hstreamdb.HandlerFailure) -> None:
            stats.append(consumer.stats)
            consumer.stop()

        with self.client.consumer(self.subscribe([b"stuck"])) as consumer, self.assertLogs("hstreamdb.handler"):
            consumer.run_records(lambda _: release.wait(), concurrency=2, call_timeout_ms=50, on_failure=stop)
        self.assertEqual([(each.overdue_handlers, len(each)) for each in stats], [(1, 12)])
