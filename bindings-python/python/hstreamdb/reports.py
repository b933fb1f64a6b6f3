"""Reports, events and statistics of producers, consumers and queries."""

from typing import Any, List, NamedTuple, Optional, Tuple, Union

from ._native import ReceivedBatch, ReceivedRecord
from .errors import HStreamError
from .record_id import RecordId


class UnresolvedShard(NamedTuple):
    """The records of one shard that were still unresolved when a producer closed."""

    shard_id: int
    #: Records that were in flight. Check whether they are stored before appending them again.
    may_be_stored: int
    #: Records that are not stored. It is safe to append them again.
    not_stored: int
    #: The error of a failed attempt on this shard, if any.
    cause: Optional[HStreamError]


class CloseReport(NamedTuple):
    """The outcome of a producer's records, returned by `close`."""

    #: Records stored.
    acknowledged: int
    #: Records that failed. Their futures have the errors.
    failed: int
    #: Records abandoned at the timeout: the sum over `shards`.
    unresolved: int
    shards: List[UnresolvedShard]


class TableReport(int):
    """The number of rows that a named producer's `append_table` was given, with their outcome."""

    #: Rows that this call stored.
    stored: int
    #: Rows that were not stored, because an earlier instance had reached their sequence numbers.
    skipped: int
    #: The sequence number of the last row; None for an empty table.
    last_sequence: Optional[int]


class StopReport(NamedTuple):
    """The result of stopping a consumer."""

    #: Acks that the server may not have received. These records may be redelivered.
    unsent_acks: int
    #: Whether the server confirmed the stop in time.
    clean: bool
    #: Handlers that did not finish in time, including overdue ones. Their records may be redelivered.
    unfinished_handlers: int


class Pending(NamedTuple):
    """The records of a producer that are not yet stored or failed."""

    records: int
    #: Payload bytes.
    bytes: int


class BatchReport(NamedTuple):
    """The outcome of one batch of a producer, passed to `on_batch`."""

    stream: str
    shard_id: int
    records: int
    #: Encoded size of the records; after compression if the batch was sent.
    bytes: int
    #: Time since the batch's first record was accepted.
    seconds: float
    #: One id per record; None if the batch failed.
    ids: Optional[Tuple[RecordId, ...]]
    error: Optional[HStreamError]
    #: The calls that the records came from, in order: (tag, start index, exclusive end index).
    parts: List[Tuple[int, int, int]]


class _ConsumerStats(NamedTuple):
    #: Batches received but not yet returned to the application, and their size.
    buffered_batches: int
    buffered_bytes: int
    #: Acks, in records: waiting to be sent, sent but not confirmed, and dropped because the buffer was full.
    unsent_acks: int
    unconfirmed_acks: int
    forgotten_acks: int
    #: Redelivered records, and how many of them had already been acknowledged.
    redelivered_records: int
    redelivered_acked_records: int
    #: Batches that cannot be decoded, counted when their content is accessed.
    unreadable_batches: int
    #: Handlers that have begun and not ended, and failed handler calls.
    running_handlers: int
    handler_failures: int
    #: Lost sessions and failed connection attempts.
    reconnects: int
    #: Records that stayed in the buffer beyond the ack timeout and were left for redelivery.
    overdue_records: int


class ConsumerStats(_ConsumerStats):
    """Counters of a consumer. The tuple has the first 12 fields. The others are only attributes."""

    #: Running handlers that have exceeded a time limit.
    overdue_handlers: int = 0


class ConsumerEvent(NamedTuple):
    """A consumer event, passed to `on_event`. Fields that do not apply to its kind are None."""

    #: "connected", "reconnecting", "renamed", "redelivered", "unreadable", "subscription_replaced" or "closed".
    kind: str
    #: The name under which the consumer is attached.
    name: Optional[str]
    #: The node to which the consumer is attached.
    node: Optional[str]
    #: Delay before the next attempt, in seconds.
    delay: Optional[float]
    #: The number of affected records, and how many of them had been acknowledged.
    records: Optional[int]
    acked: Optional[int]
    #: The first record of a batch that cannot be decoded.
    first: Optional[RecordId]
    report: Optional[StopReport]
    error: Optional[HStreamError]


class HandlerFailure(NamedTuple):
    """An exception raised by a handler, passed to `on_failure`."""

    #: The batch or record that the handler received.
    work: Union[ReceivedBatch[Any], ReceivedRecord[Any]]
    #: A `CodecError` if the codec refused the record, a `TimeoutError` if the handler exceeded a time limit.
    error: BaseException
    #: Number of calls in this attempt so far.
    tries: int


class QueryWarning(UserWarning):
    """A reason why the result of a query may be incomplete or out of date, such as dropped rows or a paused view.

    Reading the rows passes it to `warnings.warn`, once for each reason.
    """

    def __init__(self, message: str, reason: str = "", rows: int = 0) -> None:
        super().__init__(message)
        #: A sentence for the user.
        self.message = message
        #: A short, stable category, such as `"paused"`.
        self.reason = reason
        #: The number of affected rows, or 0 if the warning is not about rows.
        self.rows = rows


class ScanProgress(NamedTuple):
    """The progress of a `SELECT` over stored records."""

    #: The number of records that the server has read, and their stored size.
    records: int
    bytes: int
    #: An estimate of the number of records to read, counting those already read.
    total_records: int


__all__: Tuple[str, ...] = (
    "BatchReport",
    "CloseReport",
    "ConsumerEvent",
    "ConsumerStats",
    "HandlerFailure",
    "Pending",
    "QueryWarning",
    "ScanProgress",
    "StopReport",
    "TableReport",
    "UnresolvedShard",
)
