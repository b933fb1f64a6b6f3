"""What the cluster describes: streams, subscriptions, queries, connectors, nodes, statistics."""

from typing import Any, Dict, NamedTuple, Optional

from ._result_types import (
    Cluster,
    ClusterRates,
    ClusterStats,
    Column,
    Connector,
    ConsumerInfo,
    Node,
    NodeFailure,
    NodeStats,
    Query,
    Schema,
    StatRefusal,
    View,
)
from .errors import HStreamError

__all__ = [
    "ClientEvent",
    "Cluster",
    "ClusterRates",
    "ClusterStats",
    "Column",
    "Connector",
    "ConsumerInfo",
    "Node",
    "NodeFailure",
    "NodeStats",
    "Query",
    "ReadGap",
    "Schema",
    "Shard",
    "StatRefusal",
    "Stream",
    "Subscription",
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
    """A stream: a tuple of its name and replication factor, with what is known besides as attributes.

    >>> stream = Stream("orders", 1, backlog_duration_secs=60, shard_count=4)
    >>> name, replication_factor = stream
    >>> stream.shard_count
    4
    """

    #: Retention in seconds; 0 keeps records without limit. None if the object was made without it.
    backlog_duration_secs: Optional[int] = None
    shard_count: Optional[int] = None
    #: Milliseconds since 1970, if the server says it.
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
        """All of it; `_asdict()` is the tuple's part."""
        return _everything(self)


class Subscription(_Subscription):
    """A subscription: a tuple of id, stream, ack timeout (seconds), limit of open records, and more as attributes."""

    #: Where it started: "earliest" or "latest".
    offset: Optional[str] = None
    #: Milliseconds since 1970, if the server says it.
    created_ms: Optional[int] = None

    def __new__(
        cls,
        subscription_id: str,
        stream_name: str,
        ack_timeout: int,
        max_unacks: int,
        offset: Optional[str] = None,
        created_ms: Optional[int] = None,
    ) -> "Subscription":
        subscription = super().__new__(cls, subscription_id, stream_name, ack_timeout, max_unacks)
        subscription.offset = offset
        subscription.created_ms = created_ms
        return subscription

    def as_dict(self) -> Dict[str, Any]:
        """All of it; `_asdict()` is the tuple's part."""
        return _everything(self)


class Shard(NamedTuple):
    """A shard: the keys whose hash is from `start` to `end`, both included."""

    id: int
    stream_name: str
    start: int
    end: int
    epoch: int


class ReadGap(NamedTuple):
    """Records of a shard that a reader passed over because they are not there any more."""

    shard_id: int
    #: "trimmed", "lost", "forbidden" or "unknown".
    kind: str
    #: The first and the last batch that are missing, if they are known.
    first_batch: Optional[int]
    last_batch: Optional[int]


class ClientEvent(NamedTuple):
    """Something happened in the client's view of the cluster. What does not belong to its kind is None."""

    #: "node_added", "node_removed", "node_state_changed", "node_suspect", "node_trusted", "connected", "disconnected",
    #: "discovery_failed" or "closed".
    kind: str
    node: Optional[Node]
    #: `host:port` of the node it is about.
    address: Optional[str]
    #: The state before, of "node_state_changed".
    before: Optional[str]
    #: Connections to the node that are open now.
    connections: Optional[int]
    error: Optional[HStreamError]
