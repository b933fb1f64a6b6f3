"""Splits the baskets of one shard into items, exactly once, even if the program is killed.

Usage: transform.py SHARD_ID CHECKPOINT_FILE. Run one instance for each shard of `baskets`.
"""

import json
import os
import sys
from typing import Any, List

import hstreamdb.sync

BASKETS, ITEMS = "baskets", "basket_items"


def save(path: str, record_id: str, sequence: int) -> None:
    """Replaces the checkpoint atomically."""
    with open(path + ".new", "w") as file:
        json.dump([record_id, sequence], file)
        file.flush()
        os.fsync(file.fileno())
    os.replace(path + ".new", path)


def main(shard_id: int, checkpoint: str) -> None:
    start, sequence = "earliest", 0
    if os.path.exists(checkpoint):
        with open(checkpoint) as file:
            start, sequence = json.load(file)
    url = os.environ.get("HSTREAM_URL", "hstream://127.0.0.1:6570")
    with hstreamdb.sync.connect(url) as client:
        producer = client.producer(ITEMS, name=f"split-{shard_id}")
        # One checkpoint covers up to 1,000 baskets, even if they were appended singly.
        with producer, client.shard_reader(BASKETS, shard_id, from_=start, batch_max_records=1000) as reader:
            for number, batch in enumerate(reader):
                first = str(batch.ids[0])
                if reader.gaps or (number == 0 and start not in ("earliest", first)):
                    sys.exit("baskets are missing, so their items would get other sequence numbers")
                # All earlier items are stored. A restart repeats these baskets with the same numbers.
                save(checkpoint, first, sequence)
                baskets: List[Any] = batch.values()
                items = [{"basket": basket["id"], "item": item} for basket in baskets for item in basket["items"]]
                keys = [item["item"] for item in items]
                producer.append_many(items, keys, sequences=range(sequence, sequence + len(items)))
                sequence += len(items)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2])
