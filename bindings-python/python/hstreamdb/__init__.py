"""HStreamDB client for asyncio. :mod:`hstreamdb.sync` has the same API with blocking calls.

    import asyncio, hstreamdb

    async def main():
        async with hstreamdb.connect("hstream://127.0.0.1:6570", edition=2028) as client:
            await client.create_stream("orders")
            await client.create_subscription("billing", "orders")
            async with client.producer("orders") as producer:
                record_id = await producer.append({"total": 12}, key="customer-1")
            async with client.consumer("billing") as consumer:
                await consumer.run_records(lambda record: print(record.value()))

    asyncio.run(main())

Client errors are subclasses of :class:`HStreamError`, listed in :mod:`hstreamdb.errors`. The client logs to the logger
``hstreamdb`` and its children. Unless logging is configured, warnings and errors go to stderr.
"""

from . import _interpreter  # noqa: F401  # isort: skip
from . import _batch_attributes, _coroutine_methods, _futures, _patching  # noqa: F401  # isort: skip
from . import sync as sync
from ._connecting import connect
from ._native import (
    Client,
    Consumer,
    Events,
    HandlerContext,
    HRecord,
    PolledReader,
    Producer,
    Reader,
    ReaderRecords,
    ReceivedBatch,
    ReceivedRecord,
    Rows,
    StreamPosition,
    __version__,
    hrecord_decode,
    hrecord_encode,
    metric_table,
    option_table,
    plain_row,
    stat_table,
)
from .aio.client import HStreamDBClient, insecure_client, secure_client
from .aio.messages import ShardOffset, SpecialOffset
from .aio.producer import BufferedProducer
from .codec import Codec, JsonCodec, StrictCodec
from .errors import *  # noqa: F401,F403
from .errors import __all__ as _errors
from .query_result import QueryResult
from .record_id import RecordId
from .reports import *  # noqa: F401,F403
from .reports import __all__ as _reports
from .resources import *  # noqa: F401,F403
from .resources import __all__ as _resources
from .types import Record, RecordHeader, TimeStamp

# These two classes would shadow the builtin and the asyncio class in `import *`.
__all__ = [name for name in _errors if name not in ("TimeoutError", "CancelledError")]
__all__ += _reports
__all__ += _resources
# The upstream API, for programs written for `hstreamdb` 0.5.0.
__all__ += [
    "BufferedProducer",
    "HStreamDBClient",
    "Record",
    "RecordHeader",
    "ShardOffset",
    "SpecialOffset",
    "TimeStamp",
    "insecure_client",
    "secure_client",
]
__all__ += [
    "Client",
    "Codec",
    "Consumer",
    "Events",
    "HRecord",
    "HandlerContext",
    "JsonCodec",
    "PolledReader",
    "Producer",
    "QueryResult",
    "Reader",
    "ReaderRecords",
    "ReceivedBatch",
    "ReceivedRecord",
    "RecordId",
    "Rows",
    "StreamPosition",
    "StrictCodec",
    "connect",
    "hrecord_decode",
    "hrecord_encode",
    "metric_table",
    "option_table",
    "plain_row",
    "stat_table",
    "__version__",
]
