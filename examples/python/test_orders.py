"""Tests the order service against a real server: `python -m unittest test_orders` in this folder."""

import os
import subprocess
import sys
import unittest
from dataclasses import replace
from datetime import datetime, timezone
from decimal import Decimal
from uuid import uuid4

import hstreamdb.sync
import hstreamdb.testing
import orders
from opentelemetry.sdk.trace import TracerProvider
from orders import INVOICES, ORDERS, Invoice, Order


class OrderService(unittest.TestCase):
    def test_a_good_order_is_billed_and_bad_ones_become_dead_letters(self) -> None:
        order = Order(uuid4(), "alice", 2, Decimal("12.50"), datetime.now(timezone.utc))
        tracing = TracerProvider()
        server = hstreamdb.testing.Server()
        with server, hstreamdb.sync.connect(server.url, tracing=tracing) as client:
            client.create_queue(ORDERS)
            with client.producer(ORDERS, codec=Order) as producer:
                with tracing.get_tracer("shop").start_as_current_span("checkout") as checkout:
                    producer.append(order)
                producer.append(replace(order, quantity=0))
            client.append(ORDERS, {"id": 7})

            environment = {**os.environ, "HSTREAM_URL": server.url}
            service = subprocess.Popen(
                [sys.executable, orders.__file__], env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE
            )
            self.addCleanup(service.kill)
            reasons = set()
            with client.stream_reader(ORDERS + "-dead-letters", timeout_ms=30_000) as dead_letters:
                for batch in dead_letters:
                    reasons |= {record.attributes["dead-letter-reason"] for record in batch}
                    if len(reasons) == 2:
                        break
            service.terminate()
            spans, log = service.communicate(timeout=120)

            with client.stream_reader(INVOICES, codec=Invoice, until="latest") as reader:
                [invoice] = reader.records()

        self.assertEqual(service.returncode, 0, log)
        self.assertEqual(invoice.value(), Invoice(order.id, 2, order.price, order.placed_at))
        trace_id = "%032x" % checkout.get_span_context().trace_id
        self.assertIn(trace_id, invoice.attributes["traceparent"])
        self.assertIn(trace_id.encode(), spans)
        invalid, rejected = sorted(reasons)
        self.assertIn('field "id": expected UUID, got int', invalid)
        self.assertEqual(rejected, "the quantity must be positive")
