"""The names that programs for upstream's `hstreamdb` 0.5.0 import from the package itself."""

from .aio.client import HStreamDBClient, insecure_client, secure_client
from .aio.messages import ShardOffset, SpecialOffset
from .aio.producer import BufferedProducer
from .types import Record, RecordHeader, TimeStamp

__all__ = [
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
