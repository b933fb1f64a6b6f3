"""Tests that no outcome is lost: of a delivery, of an unchecked append, and of a handler that did not finish."""

import asyncio
import contextlib
import functools
import os
import signal
import subprocess
import sys
from unittest import mock

import hstreamdb
from seeding import sample
from server_process import run
from subscription_case import SubscriptionCase
from timing import HANG_SECONDS

TOO_LARGE = b"x" * 2_000_000


class FirstOutcome(SubscriptionCase):
    def test_the_acknowledgement_of_a_batch_skips_its_rejected_and_nacked_records(self):
        name, rounds = self.subscribe(max_deliveries=5), sample(10, 50)
        with self.client.consumer(name) as consumer:
            for _ in range(rounds):
                self.client.append_many(name, [b"good", b"bad", b"later"])
                batch = consumer.next_batch(HANG_SECONDS)
                batch.records[1].reject("bad")
                batch.records[2].nack(0)
                batch.ack()
                again = consumer.next_batch(HANG_SECONDS)
                self.assertEqual((again.payloads, again.delivery_count), ([b"later"], 2))
                again.ack()
        self.assertEqual([record.payload for record in self.read(name + "_dead", rounds)], [b"bad"] * rounds)

    def test_a_late_acknowledgement_does_not_settle_the_redelivery(self):
        name = self.subscribe([b"a"], max_deliveries=5)
        with self.client.consumer(name) as consumer:
            first = consumer.next_batch(HANG_SECONDS)
            first.nack(0)
            second = consumer.next_batch(HANG_SECONDS)
            first.ack()
            second.reject("second")
        [dead] = self.read(name + "_dead", 1)
        self.assertEqual(dict(dead.attributes)["dead-letter-reason"], "second")


class UncheckedAppends(SubscriptionCase):
    def test_the_end_of_the_block_raises_a_failure_that_was_not_checked(self):
        name = self.subscribe()
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "1 record failed"):
            with self.client.producer(name) as producer:
                for payload in (b"a", TOO_LARGE, b"c"):
                    producer.submit(payload)
        self.assertEqual([record.payload for record in self.read(name, 2)], [b"a", b"c"])

    def test_the_end_of_the_block_raises_for_a_deleted_stream_and_a_replaced_name(self):
        name = self.subscribe()
        with self.assertRaisesRegex(hstreamdb.FailedPreconditionError, "1 record failed"):
            with self.client.producer(name, name="import") as first, self.client.producer(name, name="import"):
                first.submit(b"a", sequence=1)
        with self.assertRaisesRegex(hstreamdb.HStreamError, "100 records failed"):
            with self.client.producer(name) as producer:
                self.client.delete_stream(name, force=True)
                for _ in range(100):
                    producer.submit(b"a")

    def test_a_checked_failure_is_not_raised_again(self):
        name = self.subscribe()
        with self.client.producer(name) as producer:
            self.assertRaises(hstreamdb.InvalidArgumentError, producer.append, TOO_LARGE)
            self.assertRaises(hstreamdb.InvalidArgumentError, producer.submit(TOO_LARGE).result)
            producer.submit(TOO_LARGE)
            self.assertRaises(hstreamdb.InvalidArgumentError, producer.flush)

    def test_another_exception_leaves_the_block_and_the_failure_is_logged(self):
        name = self.subscribe()
        with self.assertLogs("hstreamdb", "ERROR") as logs, self.assertRaises(KeyError):
            with self.client.producer(name) as producer:
                producer.submit(TOO_LARGE)
                raise KeyError("x")
        self.assertIn("1 record failed", logs.output[0])

    def test_asyncio_block_raises_only_unchecked_failures(self):
        name = self.subscribe()

        async def checked(producer):
            with self.assertRaises(hstreamdb.InvalidArgumentError):
                await producer.append(TOO_LARGE)

        async def main():
            async with self.connect() as client:
                async with client.producer(name) as producer:
                    await asyncio.gather(checked(producer), checked(producer))
                    producer.append(TOO_LARGE).add_done_callback(lambda future: future.exception())
                with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "1 record failed"):
                    async with client.producer(name) as producer:
                        kept = producer.append(TOO_LARGE)
                self.assertIsInstance(kept.exception(), hstreamdb.InvalidArgumentError)

        run(main())

    def test_a_program_that_never_closes_its_producer_prints_the_failure(self):
        program = (
            "import sys, hstreamdb.sync\n"
            "producer = hstreamdb.sync.connect(sys.argv[1]).producer(sys.argv[2]).open()\n"
            "producer.submit(b'x' * 2_000_000)\n"
        )
        command = [sys.executable, "-c", program, self.url, self.subscribe()]
        ended = subprocess.run(command, stderr=subprocess.PIPE, timeout=HANG_SECONDS)
        self.assertIn(b"1 record failed and its result was not checked", ended.stderr)


class UnfinishedHandlers(SubscriptionCase):
    def assert_returned(self, name, count=1):
        with self.client.consumer(name) as consumer:
            batch = consumer.next_batch(HANG_SECONDS)
        self.assertEqual((batch.payloads, batch.delivery_count), ([b"a"], count))

    def test_a_shutdown_that_cancels_all_tasks_returns_the_record(self):
        async def main(name, action, converts):
            started = asyncio.Event()

            async def handle(record):
                started.set()
                try:
                    await asyncio.Event().wait()
                except asyncio.CancelledError as error:
                    if converts:
                        raise RuntimeError("interrupted") from error
                    raise

            async with self.connect() as client, client.consumer(name) as consumer:
                before = asyncio.all_tasks()
                running = asyncio.ensure_future(consumer.run_records(handle, on_error=action))
                await started.wait()
                for task in asyncio.all_tasks() - before:
                    task.cancel()
                with contextlib.suppress(asyncio.CancelledError):
                    await running

        for action in ("reject", "acknowledge") * sample(2, 10):
            name = self.subscribe([b"a"], max_deliveries=1)
            run(main(name, action, False))
            with self.assertLogs("hstreamdb.handler"):
                run(main(name, action, True))
            self.assert_returned(name)

    def test_a_signal_that_ends_the_child_process_of_a_handler_thread_returns_the_record(self):
        program = (
            "import signal, subprocess, sys, hstreamdb.sync\n"
            "signal.signal(signal.SIGINT, signal.default_int_handler)\n"
            "handle = lambda record: subprocess.run(['sh', '-c', 'echo started; exec sleep 600'], check=True)\n"
            "with hstreamdb.sync.connect(sys.argv[1]) as client, client.consumer(sys.argv[2]) as consumer:\n"
            "    if sys.argv[3] == 'SIGTERM': consumer.stop_on_signal()\n"
            "    consumer.run_records(handle, concurrency=3, on_error='reject')\n"
        )
        name = self.subscribe([b"a"], max_deliveries=1)
        for number in (signal.SIGTERM, signal.SIGINT) * 2:
            command = [sys.executable, "-c", program, self.url, name, number.name]
            with subprocess.Popen(
                command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, start_new_session=True
            ) as worker:
                self.addCleanup(worker.kill)
                self.assertEqual(worker.stdout.readline(), b"started\n")
                os.killpg(worker.pid, number)
                worker.wait(HANG_SECONDS)
        self.assert_returned(name)

    def test_a_mock_of_a_function_is_a_handler(self):
        with self.client.consumer(self.subscribe([b"a"])) as consumer:
            handle = mock.Mock(spec=lambda record: None, side_effect=lambda record: consumer.stop())
            consumer.run_records(handle)
        self.assertEqual(handle.call_count, 1)

    def test_a_handler_that_can_never_run_is_refused_before_it_gets_a_record(self):
        def generator(record):
            yield record

        async def async_generator(record):
            yield record

        async def coroutine(record):
            pass

        name = self.subscribe([b"a"], max_deliveries=1)
        handlers = [generator, async_generator, coroutine, functools.partial(coroutine), lambda record, context: 0, 7]
        with self.client.consumer(name) as consumer:
            for handler in handlers:
                self.assertRaises(TypeError, consumer.run_records, handler, on_error="reject")
            self.assertRaises(TypeError, consumer.run_records, lambda record: 0, with_context=True)
        self.assert_returned(name)

    def test_a_wrapped_generator_stops_the_consumer_and_keeps_the_record(self):
        def generator(record):
            yield record

        name = self.subscribe([b"a"], max_deliveries=5)
        for wrapper in (lambda record: generator(record), contextlib.contextmanager(generator)):
            with self.client.consumer(name) as consumer, self.assertLogs("hstreamdb.handler"):
                with self.assertRaisesRegex(hstreamdb.ClosedError, "generator"):
                    consumer.run_records(wrapper, on_error="acknowledge")
        self.assert_returned(name, 3)
