"""Tests the warnings about options that have no effect, and about surprising defaults."""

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
            consumer.run(lambda _: consumer.stop(), expect="hrecord", ordered=False, order_by="key")
        wait_until(lambda: self.warnings("order_by has no effect"))
        texts = ("=None is ignored", "compression_level has no", "when_full_timeout_ms has no", "expect has no")
        self.assertEqual([len(self.warnings(text)) for text in texts], [1, 1, 2, 1])

    def test_workers_of_the_upstream_api(self):
        async def main():
            hstreamdb.HStreamDBClient().new_producer(workers=2)

        run(main())
        self.assertEqual(len(self.warnings("workers has no effect")), 1)

    def fail_twice(self, subscription, **options):
        with self.client.consumer(subscription) as consumer:
            consumer.run_records(lambda record: consumer.stop() if record.payload else 1 / 0, **options)

    def test_the_default_on_error_warns_once_if_it_delays_a_back_off_or_dead_letters(self):
        expected = []
        for policy, options, warns in (
            ({}, {}, False),
            ({"backoff_base_ms": 100}, {"on_error": "skip"}, False),
            ({"backoff_base_ms": 100}, {"on_failure": lambda _: "skip"}, False),
            ({"backoff_base_ms": 100}, {"retries": 1}, True),
            ({"max_deliveries": 3}, {}, True),
        ):
            name = self.subscribe([b"", b"", b"end"], **policy)
            self.fail_twice(name, **options)
            expected += [name] * warns
        wait_until(lambda: self.warnings(name))
        lines = self.warnings("because on_error is not set; set it to nack")
        self.assertEqual((len(lines), [name in line for name, line in zip(expected, lines)]), (2, [True, True]))

    def test_a_handler_that_outlasts_the_stop_is_logged_and_not_acknowledged(self):
        name = self.subscribe([b"1"])

        def block(record):
            signal.getsignal(signal.SIGTERM)(signal.SIGTERM, None)
            wait_until(lambda: self.warnings("the stop timed out while handlers were running"))
            finished.append(record.payload)

        finished = []
        with self.client.consumer(name) as consumer:
            consumer.stop_on_signal(0.4)
            consumer.run_records(block)
        self.assertEqual((finished, self.client.subscription_lag(name).records), ([b"1"], 1))

    def test_stop_on_signal_outside_the_main_thread(self):
        before = signal.getsignal(signal.SIGTERM)
        with self.client.consumer(self.subscribe()) as consumer:
            thread = threading.Thread(target=consumer.stop_on_signal)
            thread.start()
            thread.join()
        self.assertEqual((len(self.warnings("outside the main thread")), signal.getsignal(signal.SIGTERM)), (1, before))
