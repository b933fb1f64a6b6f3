"""Handles the first five orders through a subscription. Run produce.py first."""

import os

import hstreamdb.sync

URL = os.environ.get("HSTREAM_URL", "hstream://127.0.0.1:6570")
STREAM = "example_orders"
SUBSCRIPTION = "example_billing"
LAST_ORDER = 5

with hstreamdb.sync.connect(URL) as client:
    # A subscription remembers its acknowledgements. Recreate it so that every run starts at the first order.
    if client.subscription_exists(SUBSCRIPTION):
        client.delete_subscription(SUBSCRIPTION, force=True)
    client.create_subscription(SUBSCRIPTION, STREAM)

    with client.consumer(SUBSCRIPTION) as consumer:

        def bill(record: hstreamdb.ReceivedRecord) -> None:
            order = record.value()
            print(f"billing {record.key} for {order['quantity']} {order['item']}")
            if order["number"] == LAST_ORDER:
                consumer.stop()

        # The consumer acknowledges each record when the handler returns.
        consumer.run_records(bill)
