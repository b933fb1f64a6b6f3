"""Counts the stored orders with SQL, and follows a query until it has three large ones. Run produce.py first."""

import os

import hstreamdb.sync

URL = os.environ.get("HSTREAM_URL", "hstream://127.0.0.1:6570")
TOTALS = "SELECT COUNT(*) AS orders, SUM(quantity) AS items FROM example_orders"
# Without `START = EARLIEST`, the query would see only new records. Without `LIMIT`, it would run until you close it.
LARGE = "SELECT item, quantity FROM example_orders WHERE quantity > $1 EMIT CHANGES LIMIT 3 WITH (START = EARLIEST)"

with hstreamdb.sync.connect(URL) as client:
    for row in client.execute(TOTALS):
        print(f"{row['orders']} orders with {row['items']} items")
    for row in client.query(LARGE, [5]):
        print(f"large order: {row['quantity']} {row['item']}")
