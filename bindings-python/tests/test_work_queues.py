"""Tests the arguments of nack, postpone, reject and extend on batches, records and consumers."""

import pickle
import time
from concurrent.futures import ThreadPoolExecutor, wait
from datetime import timedelta

import hstreamdb
from server_process import run
from subscription_case import SubscriptionCase
from timing import HANG_SECONDS, wait_until


class WorkQueues(SubscriptionCase):
    def test_a_nacked_batch_returns_after_its_delay_with_the_next_count(self):
        name = self.subscribe([b"1"])
        with self.client.consumer(name) as consumer:
            batch, began = consumer.next_batch(HANG_SECONDS), time.monotonic()
            counts = [batch.delivery_count]
            for nack in (lambda each: each.nack(timedelta(milliseconds=200)), lambda each: consumer.nack(each.ids)):
                nack(batch)
                batch = consumer.next_batch(HANG_SECONDS)
                counts.append(batch.records[0].delivery_count)
            self.assertGreaterEqual(time.monotonic() - began, 0.19)
            self.assertRaises(ValueError, batch.nack, -1)
            self.assertRaises(TypeError, batch.nack, "soon")
            self.assertRaises(hstreamdb.FailedPreconditionError, batch.reject, "no dead-letter stream")
        self.assertEqual(counts, [1, 2, 3])
        [stored] = self.read(name, 1)
        self.assertIsNone(stored.delivery_count)
        self.assertRaises(hstreamdb.InvalidArgumentError, stored.nack)

    def test_a_postponed_record_returns_after_its_delay_with_the_same_count(self):
        name = self.subscribe([b"1"], max_deliveries=1)
        with self.client.consumer(name) as consumer:
            batch, began = consumer.next_batch(HANG_SECONDS), time.monotonic()
            for postpone in (
                lambda each: each.postpone(timedelta(milliseconds=200)),
                lambda each: each.records[0].postpone(0),
                lambda each: consumer.postpone(each.ids, 0),
            ):
                postpone(batch)
                batch = consumer.next_batch(HANG_SECONDS)
                self.assertEqual((batch.payloads, batch.delivery_count), ([b"1"], 1))
            self.assertGreaterEqual(time.monotonic() - began, 0.19)
            self.assertRaises(ValueError, batch.postpone, -1)
            self.assertRaises(TypeError, batch.postpone, None)
        constructed = hstreamdb.ReceivedRecord(b"1")
        constructed.extend()
        constructed.postpone(2)
        self.assertEqual(constructed.outcome, ("postpone", 2.0))

    def test_every_form_of_extend_reaches_the_consumer_and_settles_nothing(self) -> None:
        with self.client.consumer(self.subscribe([b"1"])) as consumer:
            batch = consumer.next_batch(HANG_SECONDS)
            forms = (lambda: batch.extend(), lambda: batch.records[0].extend(), lambda: consumer.extend(batch.ids))
            for extend in forms:
                extend()
            batch.nack(0)
            batch = consumer.next_batch(HANG_SECONDS)
            self.assertEqual(batch.delivery_count, 2)
        for extend in forms:
            self.assertRaises(hstreamdb.ClosedError, extend)

    def test_records_batches_and_the_log_tell_the_last_attempt(self) -> None:
        def fail(work) -> None:
            record = getattr(work, "records", [work])[0]
            seen.append((work.is_last_attempt, pickle.loads(pickle.dumps(record)).is_last_attempt))
            raise KeyError("x")

        for method in ("run", "run_records"):
            name, seen = self.subscribe([b"1"], max_deliveries=2, backoff_base_ms=1), []
            with self.assertLogs("hstreamdb.handler") as logs, self.client.consumer(name) as consumer:
                getattr(consumer, method)(fail, on_error="nack", until_caught_up=True)
            self.assertEqual(seen, [(False, False), (True, True)])
            self.assertRegex(logs.output[-1], r"\(attempt 2\).*dead-letter stream")
        self.assertTrue(hstreamdb.ReceivedBatch([hstreamdb.ReceivedRecord(b"1", is_last_attempt=True)]).is_last_attempt)

    def test_a_stop_waits_beyond_its_timeout_for_a_thread(self) -> None:
        def outlast(_record: hstreamdb.ReceivedRecord, context: hstreamdb.HandlerContext) -> None:
            stops.append(other_thread.submit(consumer.stop, 0.05))
            wait_until(lambda: context.is_stopping)
            self.assertFalse(wait(stops, timeout=0.2).done)

        for concurrency in (1, 2):
            name = self.subscribe([b"1"])
            stops = []
            with ThreadPoolExecutor(1) as other_thread, self.client.consumer(name) as consumer:
                other_thread.submit(int).result()  # A thread that the handler starts may inherit its context.
                consumer.run_records(outlast, with_context=True, concurrency=concurrency)
            self.assertEqual(stops[0].result().unfinished_handlers, 0)
            self.assertEqual(self.client.subscription_lag(name).records, 0)

    def test_a_thread_that_outlasts_the_stop_acknowledges_its_record(self) -> None:
        def outlast(_record: hstreamdb.ReceivedRecord) -> None:
            unfinished.append(other_thread.submit(consumer.stop, 0.05).result().unfinished_handlers)

        for concurrency in (1, 2):
            name, unfinished = self.subscribe([b"1"]), []
            with ThreadPoolExecutor(1) as other_thread, self.client.consumer(name) as consumer:
                other_thread.submit(int).result()  # A thread that the handler starts may inherit its context.
                consumer.run_records(outlast, concurrency=concurrency, stop_waits_for_calls=False)
            self.assertEqual((unfinished, self.client.subscription_lag(name).records), ([1], 0))

    def test_a_handler_nacks_and_rejects_and_the_policy_rejects_a_failure(self):
        name, calls = self.subscribe([b"later", b"never", b"fails"], max_deliveries=5), []

        async def main():
            async def handle(record):
                calls.append((record.payload, record.delivery_count))
                if record.payload == b"never":
                    record.reject("not wanted")
                elif record.payload == b"fails":
                    raise KeyError("x")
                elif record.delivery_count == 1:
                    record.nack(0.05)
                else:
                    await consumer.stop()

            async with self.connect() as client, client.consumer(name) as consumer:
                await consumer.run_records(handle, on_error="reject")

        with self.assertLogs("hstreamdb.handler"):
            run(main())
        self.assertEqual(calls, [(b"later", 1), (b"never", 1), (b"fails", 1), (b"later", 2)])
        reasons = {record.payload: record.attributes["dead-letter-reason"] for record in self.read(name + "_dead", 2)}
        self.assertEqual(reasons, {b"never": "not wanted", b"fails": "KeyError: 'x'"})
