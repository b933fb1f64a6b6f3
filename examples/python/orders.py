"""An order service with typed events, retries, dead letters, tracing and a clean shutdown. Needs opentelemetry-sdk."""

import asyncio
import os
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from uuid import UUID

import hstreamdb
from opentelemetry.sdk.trace import TracerProvider, export

ORDERS, INVOICES = "shop_orders", "shop_invoices"


@dataclass
class Order:
    id: UUID
    customer: str
    quantity: int
    price: Decimal
    placed_at: datetime


@dataclass
class Invoice:
    order_id: UUID
    quantity: int
    price: Decimal
    placed_at: datetime


async def bill(record: hstreamdb.ReceivedRecord[Order], invoices: hstreamdb.Producer[Invoice]) -> None:
    order = record.value()
    if order.quantity <= 0:
        return record.reject("the quantity must be positive")
    await invoices.append(Invoice(order.id, order.quantity, order.price, order.placed_at), key=order.customer)


async def main() -> None:
    tracing = TracerProvider()
    tracing.add_span_processor(export.BatchSpanProcessor(export.ConsoleSpanExporter()))
    url = os.environ.get("HSTREAM_URL", "hstream://127.0.0.1:6570")
    async with hstreamdb.connect(url, tracing=tracing) as client:
        await client.create_queue(ORDERS)
        await client.create_stream(INVOICES)
        async with client.producer(INVOICES, codec=Invoice) as invoices:
            async with client.consumer(ORDERS, codec=Order) as orders:
                orders.stop_on_signal()
                # The queue retries a failed order. An invalid one becomes a dead letter at once.
                await orders.run_records(lambda record: bill(record, invoices))


if __name__ == "__main__":
    asyncio.run(main())
