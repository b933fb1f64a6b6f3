"""Replays the stream from its start and adds up the items of each customer. Run produce.py first."""

import os
from typing import Counter

import hstreamdb.sync

URL = os.environ.get("HSTREAM_URL", "hstream://127.0.0.1:6570")
STREAM = "example_orders"

totals: Counter[str] = Counter()
with hstreamdb.sync.connect(URL) as client:
    # A reader needs no subscription. Without `until`, it would wait for new records.
    with client.stream_reader(STREAM, until="latest") as reader:
        for record in reader.records():
            totals[record.key] += record.value()["quantity"]

for customer, total in sorted(totals.items()):
    print(f"{customer} ordered {total} items")
