"""HStreamDB client for asyncio. :mod:`hstreamdb.sync` has the same API with blocking calls.

    import asyncio, hstreamdb

    async def main():
        async with hstreamdb.connect("hstream://127.0.0.1:6570") as client:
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

import typing as _typing

from . import _interpreter  # noqa: F401  # isort: skip
from . import _batch_attributes, _coroutine_methods, _futures, _patching  # noqa: F401  # isort: skip
from . import _upstream
from . import sync as sync
from ._connecting import connect
from ._native import (
    Client,
    Consumer,
    Events,
    HandlerContext,
    PolledReader,
    Producer,
    Reader,
    ReaderRecords,
    ReceivedBatch,
    ReceivedRecord,
    Rows,
    StreamPosition,
    __version__,
)
from .codec import Codec, JsonCodec, StrictCodec
from .errors import *  # noqa: F401,F403
from .errors import __all__ as _errors
from .query_result import QueryResult
from .record_id import RecordId
from .reports import *  # noqa: F401,F403
from .reports import __all__ as _reports
from .resources import *  # noqa: F401,F403
from .resources import __all__ as _resources

# These two classes would shadow the builtin and the asyncio class in `import *`.
__all__ = [name for name in _errors if name not in ("TimeoutError", "CancelledError")]
__all__ += _reports
__all__ += _resources
__all__ += [
    "Client",
    "Codec",
    "Consumer",
    "Events",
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
    "__version__",
]

# Upstream's programs can import its names, also with `import *`. Completion and type checkers show only ours.
if not _typing.TYPE_CHECKING:
    __all__ += _upstream.__all__

    def __getattr__(name: str) -> object:
        if name in _upstream.__all__:
            return getattr(_upstream, name)
        raise AttributeError("module %r has no attribute %r" % (__name__, name))
