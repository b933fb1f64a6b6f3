"""Tests the ways to pass idempotency keys and delivery times, and to withdraw an append."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from uuid import UUID

from hstreamdb import RecordId
from hstreamdb.errors import CancelledError, InvalidArgumentError
from server_process import run
from table_case import TableCase, library
from timing import LONG_MS


@dataclass
class Job:
    n: int


class AppendOptions(TableCase):
    def test_every_method_takes_keys_with_a_codec_and_with_tracing(self) -> None:
        for tracing in (None, library("opentelemetry.sdk.trace").TracerProvider()):
            # The second run passes the text of each key.
            keys = [str(key) if tracing else key for key in (0, UUID(int=1), RecordId(1, 2, 3), *"abcde")]
            with self.connect_sync(tracing=tracing) as client, client.producer(self.stream, codec=Job) as producer:
                ids = [
                    *producer.append_many([Job(0)], idempotency_keys=iter(keys[:1])),
                    producer.append(Job(1), idempotency_key=keys[1]),
                    producer.submit(Job(2), idempotency_key=keys[2]).result(),
                    producer.append_nowait(Job(3), idempotency_key=keys[3]).result(),
                    *producer.append_many([Job(4)], idempotency_keys=keys[4:5]),
                    *producer.submit_many([Job(5)], idempotency_keys=keys[5:6]).result(),
                    client.append(self.stream, Job(6), idempotency_key=keys[6]),
                    *client.append_many(self.stream, [Job(7)], idempotency_keys=keys[7:]),
                ]
            self.assertEqual([id.is_duplicate for id in ids], [tracing is not None] * 8)
        self.assertEqual([record.value()["n"] for record in self.records()], list(range(8)))

    def test_invalid_arguments_store_nothing(self) -> None:
        self.client.alter_stream(self.stream, backlog_duration_secs=3600)
        with self.client.producer(self.stream) as producer:
            for error, text, arguments in [
                (TypeError, "one key for each", {"idempotency_keys": "abc"}),
                (TypeError, "one key for each", {"idempotency_keys": {"a", "b", "c"}}),
                (TypeError, "one key for each", {"idempotency_keys": RecordId(1, 2, 3)}),
                (TypeError, "got float", {"idempotency_keys": ["a", "b", 1.5]}),
                (InvalidArgumentError, "fewer idempotency_keys", {"idempotency_keys": ["a"]}),
                (InvalidArgumentError, "more delay", {"delay": range(4)}),
                (TypeError, "expected a datetime", {"deliver_at": 1_800_000_000.0}),
                (ValueError, "delay: -1", {"delay": -1}),
                (InvalidArgumentError, "retention", {"delay": timedelta(hours=2)}),
                (InvalidArgumentError, "retention", {"deliver_at": datetime.now() + timedelta(days=1)}),
            ]:
                with self.assertRaisesRegex(error, text):
                    producer.append_many(["x", "y", "z"], **arguments)
        self.assertEqual(self.records(), [])

    def test_a_receipt_withdraws_its_unsent_records(self) -> None:
        with self.client.producer(self.stream, batch_max_age_ms=LONG_MS) as producer:
            kept = producer.submit("kept")
            for receipt in (producer.submit("a"), producer.submit_many(["b", "c"]), producer.append_nowait("d")):
                self.assertTrue(receipt.withdraw())
                self.assertIsInstance(receipt.exception(), CancelledError)
                self.assertTrue(receipt.withdraw())
        self.assertFalse(kept.withdraw())
        self.assertEqual([record.payload for record in self.records()], [b"kept"])

    def test_a_cancelled_future_withdraws_its_unsent_records(self) -> None:
        async def main() -> None:
            async with self.connect() as client, client.producer(self.stream, batch_max_age_ms=LONG_MS) as producer:
                for future in (producer.append("a"), producer.append_many(["b"]), producer.append_nowait("c")):
                    future.cancel()
                producer.append_nowait("kept")

        run(main())
        self.assertEqual([record.payload for record in self.records()], [b"kept"])
