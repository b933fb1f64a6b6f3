"""Prints the first three large orders that a SQL push query finds. Run produce.py first."""

import os

import hstreamdb.sync

URL = os.environ.get("HSTREAM_URL", "hstream://127.0.0.1:6570")
# Without `START = EARLIEST`, the query would see only new records. Without `LIMIT`, it would run until you close it.
SQL = "SELECT item, quantity FROM example_orders WHERE quantity > $1 EMIT CHANGES LIMIT 3 WITH (START = EARLIEST)"

with hstreamdb.sync.connect(URL) as client:
    for row in client.query(SQL, [5]):
        print(f"large order: {row['quantity']} {row['item']}")
