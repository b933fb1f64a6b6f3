"""Blocking HStreamDB client, whose `SyncClient` and so on have the methods of :mod:`hstreamdb`.

>>> import hstreamdb.sync
>>> with hstreamdb.sync.connect(url) as client:
...     stream = client.create_stream("readings", shard_count=2)
...     with client.producer("readings") as producer:
...         ids = producer.append_many([b"1", b"2", b"3"], keys="sensor-7")
...     with client.stream_reader("readings", until="latest") as reader:
...         print([record.payload for record in reader.records()])
[b'1', b'2', b'3']

Blocking calls release the GIL, and Ctrl-C interrupts them. Threads can share all handles.
"""

from typing import TYPE_CHECKING, Any, Optional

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

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from ._native import NameResolver, TokenProvider
    from ._options import ClientOptions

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


def connect(
    url: str,
    *,
    token_provider: "Optional[TokenProvider]" = None,
    name_resolver: "Optional[NameResolver]" = None,
    tracing: Any = False,
    **options: "Unpack[ClientOptions]",
) -> SyncClient:
    """Connects to a cluster and blocks until connected. Arguments as for :func:`hstreamdb.connect`."""
    return _connect_sync(url, token_provider=token_provider, name_resolver=name_resolver, tracing=tracing, **options)
