"""Tests the option `codec` of queries."""

import dataclasses
import datetime
import types
from decimal import Decimal
from typing import Any

import hstreamdb
from server_process import run
from subscription_case import SubscriptionCase

AT = datetime.datetime(2026, 1, 31, tzinfo=datetime.timezone.utc)


@dataclasses.dataclass
class Order:
    id: int
    price: Decimal = Decimal("1.10")
    at: datetime.datetime = AT


class TypedRows(SubscriptionCase):
    def test_rows_are_values_of_the_codec(self) -> None:
        orders = [Order(1), Order(2**60)]
        sql = "SELECT * FROM " + self.subscribe(orders)
        self.assertEqual(self.client.select(sql, codec=Order).all(), orders)
        nothing = types.SimpleNamespace(encode=bytes, decode=lambda fields: fields.get("missing"))

        async def main() -> None:
            async with self.connect() as client:
                self.assertEqual(await client.select(sql, codec=Order).all(), orders)
                self.assertEqual(await client.query("SELECT 1 AS id", codec=Order).next_batch(), orders[:1])
                self.assertEqual([row async for row in client.select(sql, codec=nothing)], [None, None])

        run(main())

    def test_an_invalid_row_loses_no_other(self) -> None:
        sql = "SELECT id FROM " + self.subscribe([{"id": 1}, {"id": "two"}, {"id": 3}])
        for read in (lambda rows: [next(rows)], lambda rows: rows.next_batch()):
            with self.client.select(sql, codec=Order) as rows:
                self.assertEqual(read(rows), [Order(1)])
                self.assertRaisesRegex(hstreamdb.CodecError, "decode row.*id", read, rows)
                self.assertEqual(read(rows), [Order(3)])

    def test_an_invalid_row_does_not_make_the_record_of_a_handler_invalid(self) -> None:
        def handler(_record: Any, context: hstreamdb.HandlerContext) -> None:
            self.client.select("SELECT $1 AS id", ["one" if context.tries == 1 else 1], codec=Order).all()
            consumer.stop()

        with self.client.consumer(self.subscribe([b"1"])) as consumer, self.assertLogs("hstreamdb.handler"):
            consumer.run_records(handler, with_context=True, retries=1, on_error="stop")
