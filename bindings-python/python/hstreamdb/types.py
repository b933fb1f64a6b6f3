"""The named tuples of the upstream API, and conversions from protocol messages.

The conversions accept any object with the right fields, including protobuf messages. They do not need protobuf.
"""

from typing import Any, Dict, NamedTuple, Optional, Union

from .aio.messages import RecordIdMessage, ShardOffset, SpecialOffset
from .record_id import RecordId
from .resources import Shard, Stream, Subscription

__all__ = [
    "Record",
    "RecordHeader",
    "RecordId",
    "Shard",
    "ShardOffset",
    "SpecialOffset",
    "Stream",
    "Subscription",
    "TimeStamp",
    "record_id_from",
    "record_id_to",
    "shard_type_from",
    "stream_type_from",
    "subscription_type_from",
]


class TimeStamp(NamedTuple):
    """A time since the Unix epoch."""

    seconds: int
    nanos: int


class RecordHeader(NamedTuple):
    """The metadata of a record."""

    #: Time of the append, set by the server.
    publish_time: TimeStamp
    #: None if the record has no key.
    key: Optional[str]
    attributes: Dict[str, str]


class Record(NamedTuple):
    """A record that was read."""

    id: RecordId
    header: RecordHeader
    #: A dict for a structured record, otherwise bytes.
    payload: Union[bytes, Dict[str, Any]]


def record_id_from(record_id: Any) -> RecordId:
    """Converts a message with `shardId`, `batchId` and `batchIndex` to a `RecordId`."""
    return RecordId(record_id.shardId, record_id.batchId, record_id.batchIndex)


def record_id_to(record_id: RecordId) -> RecordIdMessage:
    """Converts a `RecordId` to a message with the fields of the protobuf message."""
    shard_id, batch_id, batch_index = record_id
    return RecordIdMessage(shardId=shard_id, batchId=batch_id, batchIndex=batch_index)


def shard_type_from(shard: Any) -> Shard:
    """Converts a message with `shardId`, `streamName`, the hash range as strings and `epoch` to a `Shard`."""
    start, end = int(shard.startHashRangeKey), int(shard.endHashRangeKey)
    return Shard(shard.shardId, shard.streamName, start, end, shard.epoch)


def stream_type_from(stream: Any) -> Stream:
    """Converts a message with `streamName` and `replicationFactor` to a `Stream`."""
    return Stream(stream.streamName, stream.replicationFactor)


def subscription_type_from(sub: Any) -> Subscription:
    """Converts a message with `subscriptionId`, `streamName`, `ackTimeoutSeconds` and `maxUnackedRecords`."""
    return Subscription(sub.subscriptionId, sub.streamName, sub.ackTimeoutSeconds, sub.maxUnackedRecords)
