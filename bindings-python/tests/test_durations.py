"""Tests that every time span takes a `timedelta`, and that numbers out of range have the right error."""

import builtins
import pickle
from datetime import timedelta

import hstreamdb
import hstreamdb.sync
from server_process import run
from subscription_case import SubscriptionCase
from timing import HANG_SECONDS, wait_until

MINUTE = timedelta(minutes=1)
MOMENT = timedelta(milliseconds=20)


class Durations(SubscriptionCase):
    def test_every_option_of_the_table_gets_its_own_unit(self):
        name = self.subscribe()
        consumer = self.client.consumer(name).start()
        calls = {
            "client": lambda **options: self.connect_sync(**options),
            "stream": lambda **options: self.client.create_stream(name, **options),
            "subscription": lambda **options: self.client.create_subscription(name, name, **options),
            "producer": lambda **options: self.client.producer(name, **options),
            "consumer": lambda **options: self.client.consumer(name, **options),
            "handler": lambda **options: consumer.run(print, **options),
            "reader": lambda **options: self.client.stream_reader(name, **options),
        }
        # The error for a negative number shows the converted value.
        expected = {"seconds": "-60 is outside", "milliseconds": "-60000 is outside"}
        durations = [option for option in hstreamdb._native.option_table() if option["unit"] in expected]
        self.assertGreater(len(durations), 25)
        for option in durations:
            with self.subTest(scope=option["scope"], name=option["name"]):
                with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, expected[option["unit"]]):
                    calls[option["scope"]](**{option["name"]: -MINUTE})

    def test_a_span_is_exact_or_rounded_away_from_zero(self):
        name = self.subscribe()
        for span, seconds, milliseconds in (
            (timedelta(microseconds=1), 1, 1),
            (timedelta(milliseconds=2007), 3, 2007),
            (MINUTE, 60, 60_000),
        ):
            settings = self.client.alter_subscription(name, ack_timeout_secs=span, backoff_base_ms=span)
            self.assertEqual((settings.ack_timeout_secs, settings.policy.backoff_base_ms), (seconds, milliseconds))
            self.assertEqual(self.client.alter_stream(name, backlog_duration_secs=span).backlog_duration_secs, seconds)
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "-1 is outside"):
            self.client.alter_stream(name, backlog_duration_secs=timedelta(microseconds=-1))

    def test_a_span_is_no_count(self):
        self.assertRaisesRegex(TypeError, "batch_max_records", self.client.producer, "s", batch_max_records=MINUTE)
        self.assertRaisesRegex(TypeError, "max_deliveries", self.client.alter_subscription, "s", max_deliveries=MINUTE)
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "unknown option.*batch_max_age_ms"):
            self.client.producer("s", batch_max_age=MINUTE)

    def test_a_number_out_of_range_is_an_invalid_argument(self):
        for number in (-1, 2**32, 2**64, 10**50):
            with self.subTest(number=number):
                with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "max_deliveries"):
                    self.client.alter_subscription("s", max_deliveries=number)
                with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "shard_count"):
                    self.client.create_stream("s", shard_count=number)

    def test_a_span_as_a_position_is_that_long_ago(self):
        name = self.subscribe([b"old"])
        wait_until(lambda: not list(self.client.stream_reader(name, from_=MOMENT, until="latest")))
        self.assertEqual(list(self.client.stream_reader(name, until=MINUTE * 60)), [])
        for span in (MINUTE * 60, -MINUTE * 60):
            self.assertEqual([each.payload for each in self.read(name, 1, from_=span)], [b"old"])
        for span, lag in ((MOMENT, 0), (MINUTE * 60, 1)):
            self.client.seek_subscription(name, span)
            self.assertEqual(self.client.subscription_lag(name).records, lag)

    def test_arguments_in_seconds(self):
        name = self.subscribe()
        client = self.connect_sync(token_provider=lambda: ("token", MINUTE))
        self.assertEqual(client.echo("x", timeout=MINUTE), "x")
        consumer = client.consumer(name).start()
        self.assertRaisesRegex(hstreamdb.TimeoutError, "within 20ms", consumer.next_batch, MOMENT)
        self.assertTrue(consumer.stop(MINUTE).clean)
        producer = client.producer(name).open()
        receipt = producer.submit(b"1")
        self.assertIsNone(receipt.exception(MINUTE))
        self.assertEqual(producer.close(MINUTE).acknowledged, 1)
        self.assertEqual(len(client.stream_time_series(client.nodes[0], "append_in_bytes", name, [MINUTE, 1])), 2)
        reader_id = client.create_shard_reader(name, receipt.result(MINUTE).shard_id)
        self.assertEqual(client.read_shard_reader(reader_id, wait=MINUTE)[0].payloads, [b"1"])
        client.delete_shard_reader(reader_id)
        self.assertRaisesRegex(ValueError, "timeout", client.close, -MINUTE)
        client.close(MINUTE)

    def test_a_timeout_is_also_the_built_in_error(self):
        with self.assertRaises(builtins.TimeoutError) as caught:
            self.client.stream_reader(self.subscribe()).next_batch(0)
        copy = pickle.loads(pickle.dumps(caught.exception))
        self.assertEqual((type(copy), copy.kind, copy.retryable), (hstreamdb.TimeoutError, "timeout", True))
        self.assertRegex(str(copy), "^read .*no batch came")


class Readers(SubscriptionCase):
    def test_a_reader_stays_usable_after_a_timeout(self):
        name = self.subscribe()

        async def main():
            async with self.connect() as client, client.stream_reader(name) as reader:
                with self.assertRaisesRegex(hstreamdb.TimeoutError, "within 20ms"):
                    await reader.next_batch(timeout=MOMENT)
                await client.append(name, b"1")
                return (await reader.next_batch(HANG_SECONDS)).payloads

        self.assertEqual(run(main()), [b"1"])

    def test_a_loop_opens_a_reader_but_not_a_closed_one(self):
        name = self.subscribe([b"1"])

        async def main():
            async with self.connect() as client:
                reader = client.stream_reader(name, until="latest")
                # A read that is cancelled while it opens the reader does no harm.
                reader._pull((False, None)).cancel()
                return [batch.payloads async for batch in reader]

        self.assertEqual(run(main()), [[b"1"]])
        self.assertEqual([batch.payloads for batch in self.client.stream_reader(name, until="latest")], [[b"1"]])
        self.assertRaises(hstreamdb.NotFoundError, list, self.client.stream_reader("missing"))
        closed = self.client.stream_reader(name)
        closed.close()
        self.assertRaises(hstreamdb.ClosedError, closed.next_batch)
