"""Blocking HStreamDB client, with the same classes and methods as :mod:`hstreamdb`.

>>> import hstreamdb.sync
>>> with hstreamdb.sync.connect(url) as client:
...     stream = client.create_stream("readings", shard_count=2)
...     subscription = client.create_subscription("plotter", "readings", offset="earliest")
...     with client.producer("readings") as producer:
...         ids = producer.append_many([b"1", b"2", b"3"], keys="sensor-7")
...     with client.consumer("plotter") as consumer:
...         for batch in consumer:
...             print(batch.payloads)
...             batch.ack()
...             break
[b'1', b'2', b'3']

Blocking calls release the GIL, and Ctrl-C interrupts them. Threads can share all handles.
"""

from typing import Any

from ._native import (
    Receipt,
    SyncClient,
    SyncConsumer,
    SyncEvents,
    SyncPolledReader,
    SyncProducer,
    SyncReader,
    SyncRows,
    _connect_sync,
)

__all__ = [
    "Receipt",
    "SyncClient",
    "SyncConsumer",
    "SyncEvents",
    "SyncPolledReader",
    "SyncProducer",
    "SyncReader",
    "SyncRows",
    "connect",
]


def connect(url: str, **options: Any) -> SyncClient:
    """Connects to a cluster and blocks until connected. Arguments as for :func:`hstreamdb.connect`."""
    return _connect_sync(url, **options)
