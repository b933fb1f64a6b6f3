"""Appends five orders to a stream."""

import os

import hstreamdb.sync

URL = os.environ.get("HSTREAM_URL", "hstream://127.0.0.1:6570")
STREAM = "example_orders"
ORDERS = [
    (1, "alice", "apples", 2),
    (2, "bob", "pears", 6),
    (3, "alice", "plums", 9),
    (4, "carol", "lemons", 3),
    (5, "bob", "figs", 8),
]

with hstreamdb.sync.connect(URL) as client:
    client.create_stream(STREAM, exist_ok=True)

    with client.producer(STREAM) as producer:
        # `submit` queues a record, so the producer can batch it with the next ones.
        # Records with the same key stay in order.
        receipts = [
            producer.submit({"number": number, "item": item, "quantity": quantity}, key=customer)
            for number, customer, item, quantity in ORDERS
        ]
        # A receipt resolves to the record's id when the server has stored the record.
        ids = [receipt.result() for receipt in receipts]

    print(f"appended {len(ids)} orders")
