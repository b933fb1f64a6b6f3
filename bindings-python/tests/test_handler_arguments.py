"""Tests the batches and contexts that a test constructs for a handler."""

import asyncio
import dataclasses
import unittest

from hstreamdb import HandlerContext, ReceivedBatch, ReceivedRecord
from server_process import run


@dataclasses.dataclass
class Order:
    quantity: int


class Constructed(unittest.TestCase):
    def test_a_batch_has_the_columns_and_outcomes_of_its_records(self) -> None:
        record = ReceivedRecord({"quantity": 3}, "bob", {"via": "web"}, id=(7, 8, 9), publish_time_ms=5)
        batch = ReceivedBatch([Order(1), Order(2), record], delivery_count=2)
        self.assertEqual(batch.values(), [Order(1), Order(2), {"quantity": 3}])
        self.assertEqual([row["quantity"] for row in batch.rows()], [1, 2, 3])
        self.assertEqual(batch.ids, ((0, 0, 0), (0, 0, 1), (7, 8, 9)))
        self.assertEqual(
            (batch.keys[2], batch.attributes[2], batch.payloads[2]), ("bob", {"via": "web"}, record.payload)
        )
        self.assertEqual((batch.delivery_count, batch.is_redelivered), (2, True))
        record.ack()
        batch.nack(1)
        self.assertEqual([each.outcome for each in batch], [("nack", 1), ("nack", 1), ("ack", None)])
        self.assertEqual(ReceivedBatch([]).payloads, [])
        self.assertRaises(TypeError, ReceivedBatch, {"quantity": 3})

    def test_a_context_waits_like_the_api_of_its_caller(self) -> None:
        async def handler() -> None:
            asyncio.get_running_loop().call_soon(lambda: context.interrupt(stopping=False))
            await context.cancelled()

        context = HandlerContext()
        self.assertEqual((context.tries, context.is_cancelled), (1, False))
        run(handler())
        self.assertEqual((context.is_cancelled, context.is_stopping), (True, False))
        context.interrupt()
        self.assertIsNone(context.stopping())
