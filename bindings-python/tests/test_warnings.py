"""Tests the warnings about options that have no effect, and about surprising defaults."""

import asyncio
import logging
import signal
import threading
from logging.handlers import BufferingHandler

import hstreamdb
from server_process import run
from subscription_case import SubscriptionCase
from timing import wait_until


class Warnings(SubscriptionCase):
    def setUp(self):
        super().setUp()
        self.log = BufferingHandler(10_000)
        logger = logging.getLogger("hstreamdb")
        logger.addHandler(self.log)
        self.addCleanup(logger.removeHandler, self.log)

    def warnings(self, text):
        lines = [each.getMessage() for each in list(self.log.buffer) if each.levelno == logging.WARNING]
        return [line for line in lines if text in line]

    def test_ignored_options(self):
        name = self.subscribe([b"1"])
        self.client.producer(name, compression_level=3, compresion=None, name=None).open().close()
        self.client.producer(name, when_full="fail", when_full_timeout_ms=1)
        self.client.producer(name, when_full_timeout_ms=1, when_full="fail")
        with self.client.consumer(name) as consumer:
            consumer.run_records(lambda _: consumer.stop(), batch_max_records=5)
        wait_until(lambda: self.warnings("batch limits have no effect"))
        texts = ("=None is ignored", "compression_level has no", "when_full_timeout_ms has no")
        self.assertEqual([len(self.warnings(text)) for text in texts], [1, 1, 2])

    def test_workers_of_the_upstream_api(self):
        async def main():
            hstreamdb.HStreamDBClient().new_producer(workers=2)

        run(main())
        self.assertEqual(len(self.warnings("workers has no effect")), 1)

    def test_a_coroutine_that_outlasts_the_stop_is_logged_and_not_acknowledged(self) -> None:
        name = self.subscribe([b"1"])

        async def main() -> None:
            began = asyncio.Event()

            async def block(_record: hstreamdb.ReceivedRecord) -> None:
                began.set()
                await asyncio.Event().wait()

            async with self.connect() as client, client.consumer(name) as consumer:
                running = asyncio.ensure_future(consumer.run_records(block))
                await began.wait()
                # The handlers time out in the last part of the stop, which a stall of the machine must not cover.
                self.assertEqual((await consumer.stop(2)).unfinished_handlers, 1)
                await running

        run(main())
        wait_until(lambda: self.warnings("the stop timed out while handlers were running"))
        self.assertEqual(self.client.subscription_lag(name).records, 1)

    def test_stop_on_signal_outside_the_main_thread(self):
        before = signal.getsignal(signal.SIGTERM)
        with self.client.consumer(self.subscribe()) as consumer:
            thread = threading.Thread(target=consumer.stop_on_signal)
            thread.start()
            thread.join()
        self.assertEqual((len(self.warnings("outside the main thread")), signal.getsignal(signal.SIGTERM)), (1, before))
