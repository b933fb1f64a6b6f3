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
    client.create_stream(STREAM)

    with client.producer(STREAM) as producer:
        orders = [{"number": number, "item": item, "quantity": quantity} for number, _, item, quantity in ORDERS]
        # `append_many` returns the records' ids when the server has stored the records.
        # Records with the same key stay in order.
        ids = producer.append_many(orders, keys=[customer for _, customer, _, _ in ORDERS])

    print(f"appended {len(ids)} orders")
