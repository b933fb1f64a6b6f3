"""Descriptions of cluster resources: streams, subscriptions, queries, connectors, nodes and statistics."""

from typing import Any, Dict, NamedTuple, Optional

from ._result_types import (
    BlockingRecord,
    Cluster,
    ClusterRates,
    ClusterStats,
    Column,
    Connector,
    ConnectorHealth,
    ConnectorRetry,
    ConnectorTest,
    ConsumerInfo,
    Finding,
    HoldNotice,
    JobDetails,
    JobInfo,
    JobPage,
    Node,
    NodeFailure,
    NodeStats,
    ProducerName,
    Query,
    QueueInfo,
    ReaderLoss,
    RetentionReport,
    Schema,
    ShardLag,
    SourceColumn,
    SourceStream,
    StatRefusal,
    StorageOwner,
    StoragePart,
    StorageUsage,
    StreamHolder,
    StreamReplicas,
    StreamRetention,
    StreamStorage,
    SubscriptionLag,
    SubscriptionPolicy,
    SubscriptionSettings,
    SubscriptionStatus,
    TableHealth,
    View,
)
from .errors import HStreamError

__all__ = [
    "BlockingRecord",
    "ClientEvent",
    "Cluster",
    "ClusterRates",
    "ClusterStats",
    "Column",
    "Connector",
    "ConnectorHealth",
    "ConnectorRetry",
    "ConnectorTest",
    "ConsumerInfo",
    "Finding",
    "HoldNotice",
    "JobDetails",
    "JobInfo",
    "JobPage",
    "Node",
    "NodeFailure",
    "NodeStats",
    "ProducerName",
    "Query",
    "QueueInfo",
    "ReadGap",
    "ReaderLoss",
    "RetentionReport",
    "Schema",
    "Shard",
    "ShardLag",
    "SourceColumn",
    "SourceStream",
    "StatRefusal",
    "StorageOwner",
    "StoragePart",
    "StorageUsage",
    "Stream",
    "StreamHolder",
    "StreamReplicas",
    "StreamRetention",
    "StreamStorage",
    "Subscription",
    "SubscriptionLag",
    "SubscriptionPolicy",
    "SubscriptionSettings",
    "SubscriptionStatus",
    "TableHealth",
    "View",
]


class _Stream(NamedTuple):
    name: str
    replication_factor: int


class _Subscription(NamedTuple):
    subscription_id: str
    stream_name: str
    ack_timeout: int
    max_unacks: int


def _everything(described: Any) -> Dict[str, Any]:
    fields = dict(zip(described._fields, described))
    fields.update(vars(described))
    return fields


class Stream(_Stream):
    """A stream: a tuple of name and replication factor, with further details as attributes.

    >>> stream = Stream("orders", 1, backlog_duration_secs=60, shard_count=4)
    >>> name, replication_factor = stream
    >>> stream.shard_count
    4
    """

    #: Retention in seconds; 0 means unlimited. None if it was not passed to the constructor.
    backlog_duration_secs: Optional[int] = None
    shard_count: Optional[int] = None
    #: Creation time in milliseconds since 1970, if the server reports it.
    created_ms: Optional[int] = None

    def __new__(
        cls,
        name: str,
        replication_factor: int,
        backlog_duration_secs: Optional[int] = None,
        shard_count: Optional[int] = None,
        created_ms: Optional[int] = None,
    ) -> "Stream":
        stream = super().__new__(cls, name, replication_factor)
        stream.backlog_duration_secs = backlog_duration_secs
        stream.shard_count = shard_count
        stream.created_ms = created_ms
        return stream

    def as_dict(self) -> Dict[str, Any]:
        """Returns all fields. `_asdict()` returns only those of the tuple."""
        return _everything(self)


class Subscription(_Subscription):
    """A subscription: a tuple of id, stream, ack timeout in seconds and limit of unacknowledged records.

    Further details are attributes.
    """

    #: The start position: "earliest" or "latest".
    offset: Optional[str] = None
    #: Creation time in milliseconds since 1970, if the server reports it.
    created_ms: Optional[int] = None
    #: The settings that control redelivery, if the server reports them.
    policy: Optional[SubscriptionPolicy] = None

    def __new__(
        cls,
        subscription_id: str,
        stream_name: str,
        ack_timeout: int,
        max_unacks: int,
        offset: Optional[str] = None,
        created_ms: Optional[int] = None,
        policy: Optional[SubscriptionPolicy] = None,
    ) -> "Subscription":
        subscription = super().__new__(cls, subscription_id, stream_name, ack_timeout, max_unacks)
        subscription.offset = offset
        subscription.created_ms = created_ms
        subscription.policy = policy
        return subscription

    def as_dict(self) -> Dict[str, Any]:
        """Returns all fields. `_asdict()` returns only those of the tuple."""
        return _everything(self)


class Shard(NamedTuple):
    """A shard. It holds the keys whose hash is between `start` and `end`, inclusive."""

    id: int
    stream_name: str
    start: int
    end: int
    epoch: int


class ReadGap(NamedTuple):
    """Records of a shard that a reader skipped because they are no longer available."""

    shard_id: int
    #: "trimmed", "lost", "forbidden" or "unknown".
    kind: str
    #: The first and last missing batch, if known.
    first_batch: Optional[int]
    last_batch: Optional[int]


class ClientEvent(NamedTuple):
    """A membership or connection event of a client. Fields that do not apply to its kind are None."""

    #: "node_added", "node_removed", "node_state_changed", "node_suspect", "node_trusted", "connected", "disconnected",
    #: "discovery_failed" or "closed".
    kind: str
    node: Optional[Node]
    #: `host:port` of the affected node.
    address: Optional[str]
    #: The previous state, for "node_state_changed".
    before: Optional[str]
    #: Number of open connections to the node.
    connections: Optional[int]
    error: Optional[HStreamError]
