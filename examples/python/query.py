"""Prints the first three large orders that a SQL push query finds. Run produce.py first."""

import os
from itertools import islice

import hstreamdb.sync

URL = os.environ.get("HSTREAM_URL", "hstream://127.0.0.1:6570")
# Without `START = EARLIEST`, the query would see only new records.
SQL = "SELECT item, quantity FROM example_orders WHERE quantity > 5 EMIT CHANGES WITH (START = EARLIEST)"

# A push query runs until you close it.
with hstreamdb.sync.connect(URL) as client, client.query(SQL) as rows:
    for row in islice(rows, 3):
        print(f"large order: {row['quantity']} {row['item']}")
