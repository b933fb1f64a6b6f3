"""Tests that callbacks can stop or close their own consumer or client without a deadlock.

The calls have no timeout, so one that waits for its own handler hangs.
"""

import asyncio
import threading
import unittest

import hstreamdb
import hstreamdb.sync
from server_process import ServerTestCase, run
from timing import HANG_SECONDS, wait_until


class Leaving(ServerTestCase):
    def setUp(self):
        self.client = self.connect_sync()
        self.addCleanup(self.client.close)
        self.stream = self.unique()
        self.client.create_stream(self.stream)
        self.client.create_subscription(self.stream, self.stream, offset="earliest")
        self.handled = []

    def append(self, *payloads):
        for payload in payloads:
            # A batch each.
            self.client.append(self.stream, payload)

    def left(self, *payloads):
        """Checks that handled records are not redelivered."""
        rest = []
        with self.client.consumer(self.stream) as consumer:
            while len(rest) < len(payloads):
                rest.extend(consumer.next_batch(timeout=HANG_SECONDS).payloads)
        self.assertEqual(rest, list(payloads))

    def test_a_coroutine_stops_its_consumer_or_closes_the_client(self):
        self.append(b"1", b"2", b"3", b"4")
        reports = []

        async def main(leave):
            client = await self.connect()
            consumer = await client.consumer(self.stream)

            async def handle(record):
                self.handled.append(record.payload)
                await leave(client, consumer)

            await consumer.run_records(handle)
            self.assertEqual(consumer.state, "closed")
            reports.append(await consumer.stop(None))
            await client.close(None)

        async def stop(client, consumer):
            reports.append(await consumer.stop(None))

        async def stop_in_a_helper(client, consumer):
            await asyncio.gather(stop(client, consumer), asyncio.sleep(0))

        async def close(client, consumer):
            await client.close(None)

        for leave in (stop, stop_in_a_helper, close):
            run(main(leave))
        self.assertEqual([report.unfinished_handlers for report in reports], [1, 0, 1, 0, 0])
        self.assertEqual([report.clean for report in reports], [False, True, False, True, True])
        self.assertEqual(self.handled, [b"1", b"2", b"3"])
        self.left(b"4")

    def test_stop_and_close_take_effect_without_being_awaited(self):
        payloads = [b"%d" % number for number in range(11)]
        self.client.append_many(self.stream, payloads)

        async def main(closes: bool) -> None:
            client = await self.connect()
            consumer = await client.consumer(self.stream)

            def handle(record: hstreamdb.ReceivedRecord) -> None:
                self.handled.append(record.payload)
                if closes:
                    client.close(None)
                else:
                    consumer.stop(None)

            await consumer.run_records(handle)
            await client.close(None)

        for number in range(10):
            run(main(closes=number % 2 == 1))
            self.assertEqual(self.handled, payloads[: number + 1])
        self.left(payloads[10])

    def test_a_call_that_waits_for_the_event_loop_reaches_no_handler_after_stop(self):
        self.client.append_many(self.stream, [b"x", b"x"], ["a", "b"])

        async def main() -> None:
            async def handle(record: hstreamdb.ReceivedRecord) -> None:
                self.handled.append(record.payload)
                # This blocks the loop until the core has queued the other call.
                wait_until(lambda: consumer.stats.buffered_batches == 0)
                consumer.stop(None)

            async with self.connect() as client, client.consumer(self.stream) as consumer:
                await consumer.run_records(handle, concurrency=2)
                self.assertTrue((await consumer.stop(None)).clean)

        run(main())
        self.assertEqual(self.handled, [b"x"])
        self.left(b"x")

    def test_a_function_in_any_thread_stops_its_consumer_or_closes_the_client(self):
        self.append(b"1", b"2", b"3", b"4", b"5")
        for leave in ("stop", "close"):
            for concurrency in (1, 2):
                client = self.connect_sync()
                consumer = client.consumer(self.stream).start()

                def handle(batch, leave=leave, client=client, consumer=consumer):
                    self.handled.extend(batch.payloads)
                    if leave == "close":
                        client.close(None)
                    else:
                        self.assertEqual(consumer.stop(None).unfinished_handlers, 1)

                consumer.run(handle, concurrency=concurrency)
                self.assertTrue(consumer.stop(None).clean)
                client.close(None)
        self.assertEqual(self.handled, [b"1", b"2", b"3", b"4"])
        self.left(b"5")

    def test_callbacks_can_close_their_own_handle(self):
        self.append(b"1")
        done = threading.Event()

        def on_batch(report):
            producer.close(None)
            done.set()

        producer = self.client.producer(self.stream, on_batch=on_batch).open()
        producer.append(b"2")
        self.assertTrue(done.wait(HANG_SECONDS))

        other = self.connect_sync()
        started, stopped = threading.Event(), threading.Event()

        def on_event(event):
            if event.kind == "connected" and started.wait(HANG_SECONDS):
                consumer.stop(None)
                other.close(None)
                stopped.set()

        consumer = other.consumer(self.stream, on_event=on_event)
        consumer.start()
        started.set()
        self.assertTrue(stopped.wait(HANG_SECONDS))
        self.left(b"1", b"2")

    def test_a_wait_for_a_batch_has_a_limit(self):
        async def main():
            async with await self.connect() as client:
                async with client.consumer(self.stream) as consumer:
                    with self.assertRaises(hstreamdb.TimeoutError):
                        await consumer.next_batch(timeout=0.01)

        run(main())
        with self.client.consumer(self.stream) as consumer:
            with self.assertRaisesRegex(hstreamdb.TimeoutError, "no batch came within 10ms"):
                consumer.next_batch(timeout=0.01)
            self.append(b"1")
            self.assertEqual(consumer.next_batch(HANG_SECONDS).payloads, [b"1"])
            with self.assertRaisesRegex(ValueError, "timeout"):
                consumer.next_batch(timeout=-1)


if __name__ == "__main__":
    unittest.main()
