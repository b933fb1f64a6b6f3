# `cargo run -p hstreamdb-surface` copies the docstrings from the sources of the extension. Edit them there.
import asyncio
import builtins
import concurrent.futures
from datetime import date, datetime, timedelta
from typing import (
    Any,
    AsyncIterator,
    Awaitable,
    Callable,
    Dict,
    Generator,
    Generic,
    Iterable,
    Iterator,
    List,
    Mapping,
    Optional,
    Protocol,
    Sized,
    Tuple,
    Type,
    Union,
    final,
    overload,
)
from uuid import UUID

from typing_extensions import Literal, Self, TypeVar, Unpack, disjoint_base

from ._calls import ClientCalls, SyncClientCalls
from ._futures import Future
from ._options import (
    AppendOptions,
    ClientOptions,
    ConsumerOptions,
    FailureAction,
    HandlerOptions,
    PolledReaderOptions,
    ProducerOptions,
    ReaderOptions,
)
from .codec import Codec, JsonCodec, StrictCodec
from .query_result import QueryResult
from .record_id import RecordId
from .reports import (
    BatchReport,
    CloseReport,
    ConsumerEvent,
    ConsumerStats,
    HandlerFailure,
    Pending,
    QueryWarning,
    ScanProgress,
    StopReport,
    TableReport,
)
from .resources import ClientEvent, Node, ReadGap

__version__: str
ERROR_CLASSES: List[Type["HStreamError"]]

Payload = Union[bytes, bytearray, memoryview, str, Dict[str, Any], "ReceivedRecord[Any]"]
Key = Union[str, int, UUID]
Keys = Union[None, Key, Iterable[Optional[Key]]]
IdempotencyKey = Union[Key, RecordId]
Attributes = Union[None, Mapping[str, str], Iterable[Tuple[str, str]]]
ManyAttributes = Union[Attributes, Iterable[Attributes]]
#: A record id is a `RecordId` or any tuple of its three numbers.
Id = Union[RecordId, Tuple[int, int, int]]
#: A time is a `datetime`, a `date` (midnight), ISO 8601 text, milliseconds since 1970 or a `timedelta` before now.
Offset = Union[str, float, date, timedelta, Id]
Seconds = Union[float, timedelta]

class _Values(Protocol):
    """A sequence other than `str` and `bytes`, whose `__contains__` does not take every object."""

    def __contains__(self, __value: object) -> bool: ...
    def __iter__(self) -> Iterator[object]: ...
    def __len__(self) -> int: ...
    def count(self, __value: Any) -> int: ...

#: A sequence for `$1` and `?`, or a mapping for `$name` and `:name`.
Params = Union[None, _Values, Mapping[str, object]]
Token = Union[str, Tuple[str, Seconds]]
TokenProvider = Callable[[], Union[Token, Awaitable[Token]]]
NameResolver = Callable[[str], Union[Iterable[str], Awaitable[Iterable[str]]]]
_Decision = Union[FailureAction, Seconds, None]
#: The result of a plain function. It excludes generators and coroutines, which would not run.
_PlainResult = Union[None, float, Sized, "Receipt", concurrent.futures.Future[Any]]
_OnFailure = Callable[[HandlerFailure], Union[_Decision, Awaitable[_Decision]]]
_SyncOnFailure = Callable[[HandlerFailure], _Decision]
#: The type of received values, and of the values that a producer takes. The defaults apply without a codec.
_T = TypeVar("_T", default=Any)
_P = TypeVar("_P", default=Payload)
_R = TypeVar("_R", default=Dict[str, Any])
_V = TypeVar("_V")
_V_co = TypeVar("_V_co", covariant=True)
_V_contra = TypeVar("_V_contra", contravariant=True)

class _Records(Iterator["ReceivedRecord[_T]"], Protocol[_T]):
    """The records of a consumer. Use `async for`, or `for` with `hstreamdb.sync`."""

    def __aiter__(self) -> AsyncIterator[ReceivedRecord[_T]]: ...
    def __anext__(self) -> Awaitable[ReceivedRecord[_T]]: ...

class _TypeAdapter(Protocol[_V_co]):
    def validate_python(self, __value: Any) -> _V_co: ...

#: `A | B`. Its arguments are `Any`, which keeps mypy from inferring `A` alone.
class _UnionOfClasses(Protocol[_V_co]):
    @property
    def __args__(self) -> Tuple[_V_co, ...]: ...

#: `Union[A, B]`, for which the value type becomes `Any`.
class _SpecialForm(Protocol[_V_contra]):
    def __getitem__(self, __parameters: _V_contra) -> object: ...

_Codec = Union[
    Type[_V], Codec[_V], JsonCodec[_V], StrictCodec[_V], _TypeAdapter[_V], _UnionOfClasses[_V], _SpecialForm[_V], None
]
_Callback = Callable[[_V], Union[_PlainResult, asyncio.Future[Any]]]
_Handler = Callable[[_V], Union[_PlainResult, Awaitable[object]]]
_ContextHandler = Callable[[_V, "HandlerContext"], Union[_PlainResult, Awaitable[object]]]
_SyncHandler = Callable[[_V], _PlainResult]
_SyncContextHandler = Callable[[_V, "HandlerContext"], _PlainResult]

def connect(
    url: str,
    *,
    token_provider: Optional[TokenProvider] = ...,
    name_resolver: Optional[NameResolver] = ...,
    tracing: Any = ...,
    **options: Unpack[ClientOptions],
) -> Future["Client"]:
    """Implements `hstreamdb.connect` and returns a future."""

def _connect_sync(url: str, **options: Any) -> "SyncClient": ...
def option_table() -> List[Dict[str, str]]:
    """Returns one dict per option, with the keys scope, name, kind, unit, default and doc."""

def _native_values(fields: Dict[str, Any]) -> Dict[str, Any]: ...
def _parse_record_id(text: str) -> Tuple[int, int, int]: ...
def _published_records(batch: "ReceivedBatch", record: type, header: type, time: Any) -> List[Any]: ...

@disjoint_base
class _CoroutineMethod:
    def __new__(cls, method: Callable[..., Any]) -> Self: ...
    @property
    def _method(self) -> Callable[..., Any]: ...
    def __get__(self, __instance: object, __owner: Optional[type] = None) -> Any: ...
    def __call__(self, *args: Any, **kwargs: Any) -> Any: ...

class _ArrowSchema(Protocol):
    def __arrow_c_schema__(self) -> object: ...

class _ArrowStream(Protocol):
    def __arrow_c_stream__(self) -> object: ...

@final
class HRecord:
    """A structured record as the upstream API encodes it, which can be appended like a dict.

    Create it from a dict, or from an encoded payload. An integer that a double represents exactly has
    no type label.
    """

    def __new__(cls, value: Union[Dict[str, Any], bytes]) -> "HRecord": ...
    def __bytes__(self) -> bytes: ...
    def __len__(self) -> int: ...

@final
class StreamPosition:
    """A reader's position: for each shard, the last record read or the start offset.

    `str()` returns one line that you can store and pass as `from_` to another reader, in any process or
    language.

    >>> from hstreamdb import RecordId, StreamPosition
    >>> position = StreamPosition()
    >>> position.advance(RecordId(7, 1000000000000000003, 2))
    >>> str(position)
    '7:>1000000000000000003-2'
    >>> StreamPosition(str(position)) == position
    True
    """

    def __new__(cls, text: str = "") -> "StreamPosition": ...
    @property
    def shards(self) -> List[int]:
        """The ids of the shards in this position, in ascending order."""

    def last_read(self, shard_id: int) -> Optional[RecordId]:
        """Returns the id of the last record read from a shard, or `None`."""

    def advance(self, record_id: Id) -> None:
        """Marks the record and all earlier records of its shard as read. A position never moves backwards."""

    def __eq__(self, __other: object) -> bool: ...
    __hash__: None  # type: ignore[assignment]

@final
class ReceivedRecord(Generic[_T]):
    """One received record. It can be appended as it is, and pickled. An unpickled record cannot be
    acknowledged.

    To test a handler, construct a record from a value: anything that `append` takes, or an instance of
    a class that works as a `codec`. `outcome` then shows whether the handler called `ack`, `nack`,
    `postpone` or `reject`.

    >>> record = hstreamdb.ReceivedRecord({"quantity": 0}, key="alice")
    >>> record.reject("the quantity must be positive")
    >>> record.value(), record.outcome
    ({'quantity': 0}, ('reject', 'the quantity must be positive'))
    """

    @overload
    def __new__(
        cls,
        value: Payload,
        key: Optional[Key] = None,
        attributes: Attributes = None,
        *,
        codec: None = None,
        id: Optional[Id] = None,
        publish_time_ms: int = 0,
        delivery_count: int = 1,
        is_last_attempt: bool = False,
        native: Literal[True] = True,
    ) -> "ReceivedRecord[Any]": ...
    @overload
    def __new__(
        cls,
        value: _V,
        key: Optional[Key] = None,
        attributes: Attributes = None,
        *,
        codec: _Codec[_V] = None,
        id: Optional[Id] = None,
        publish_time_ms: int = 0,
        delivery_count: int = 1,
        is_last_attempt: bool = False,
        native: Literal[True] = True,
    ) -> "ReceivedRecord[_V]": ...
    @property
    def id(self) -> RecordId:
        """The record's `RecordId`."""

    @property
    def key(self) -> str:
        """The partition key; `""` if the record has none."""

    @property
    def payload(self) -> bytes:
        """The payload as bytes, copied on first access. A structured record is in its encoded form; see
        `value`.
        """

    @property
    def kind(self) -> Literal["raw", "hrecord"]:
        """`"raw"` or `"hrecord"`."""

    @property
    def attributes(self) -> Dict[str, str]:
        """The record's attributes, as a dict of strings."""

    @property
    def publish_time_ms(self) -> int:
        """Time of the append in milliseconds since 1970, set by the server."""

    def value(self) -> _T:
        """Returns the value that the codec decodes. Without a codec: bytes for a raw record, a dict for a
        structured one.

        The dict has `Decimal`, `datetime` and other native values. For JSON text, use `json`.

        Raises `CodecError` if a structured record is malformed or the codec refuses the record.
        """

    def row(self) -> Dict[str, Any]:
        """Returns the fields as a row of `query`, without the type labels that SQL writes, such as
        `$numberLong`.

        Raises `CodecError` unless the record is structured or a JSON object.
        """

    def json(self) -> Any:
        """Returns the dict of a structured record, with its type labels, or parses a raw record as JSON.

        Raises `InvalidArgumentError` for a raw record that is not JSON, `CodecError` for a damaged
        structured record.
        """

    def ack(self) -> None:
        """Acknowledges this record. Never blocks.

        The first `ack`, `nack`, `postpone` or `reject` of a delivery stands, and later ones do nothing.

        Raises `InvalidArgumentError` if the record came from a reader, and `ClosedError` if the consumer
        has stopped.
        """

    def nack(self, delay: Optional[Seconds] = None) -> None:
        """Asks the server to redeliver this record after `delay`, in seconds or as a `timedelta`. Never
        blocks.

        The default is the subscription's back-off. A server without work queues waits for the ack timeout
        instead. Raises the errors of `ack`.
        """

    def postpone(self, delay: Seconds) -> None:
        """Like `nack`, but the attempt does not count. Use it for a rate limit.

        Raises the errors of `ack`, and `FailedPreconditionError` if the session has no lease.
        """

    def extend(self) -> None:
        """Starts this record's ack timeout again. Never blocks. A handler's records are extended
        automatically.

        Raises the errors of `ack`, and `FailedPreconditionError` if the server has no work queues.
        """

    def reject(self, reason: str) -> None:
        """Moves this record to the dead-letter stream, with `reason` in the attribute `dead-letter-reason`.
        Never blocks.

        Raises the errors of `ack`, and `FailedPreconditionError` if the subscription has no dead-letter
        stream or the server has no work queues.
        """

    @property
    def delivery_count(self) -> Optional[int]:
        """The number of this delivery attempt as the server counts it, starting at 1. `None` for a reader's
        record, and with servers that do not report it.
        """

    @property
    def is_last_attempt(self) -> bool:
        """Whether the record becomes a dead letter if this attempt fails."""

    @property
    def outcome(self) -> Optional[Tuple[str, Union[None, float, str]]]:
        """For a record that a test constructed, the first of `("ack", None)`, `("nack", seconds)`,
        `("postpone", seconds)` and `("reject", reason)`. Otherwise `None`.
        """

@final
class ReceivedBatch(Generic[_T]):
    """A batch of records, decoded on first access. With batch limits, they can be from several appends and
    shards.

    `payloads`, `keys`, `ids` and the other columns each return the values of the whole batch in one
    call. `records` creates one object per record. If the batch cannot be decoded, all of these except
    `ids` raise `CodecError`. The batch can still be acknowledged.

    To test a handler, construct a batch from values or records. The `outcome` of each record shows its
    decision.

    >>> batch = hstreamdb.ReceivedBatch([{"quantity": 2}, hstreamdb.ReceivedRecord(b"?", key="bob")])
    >>> batch.records[1].reject("not an order")
    >>> batch.ack()
    >>> [record.outcome for record in batch]
    [('ack', None), ('reject', 'not an order')]
    """

    @overload
    def __new__(
        cls, values: Iterable[Payload], *, codec: None = None, delivery_count: int = 1
    ) -> "ReceivedBatch[Any]": ...
    @overload
    def __new__(
        cls, values: Iterable[_V], *, codec: _Codec[_V] = None, delivery_count: int = 1
    ) -> "ReceivedBatch[_V]": ...
    @property
    def records(self) -> List[ReceivedRecord[_T]]:
        """One `ReceivedRecord` per record, created on first access."""

    @property
    def ids(self) -> Tuple[RecordId, ...]:
        """The ids of all records. Does not decode the batch."""

    @property
    def keys(self) -> List[str]:
        """The keys of all records; `""` for a record without one."""

    @property
    def payloads(self) -> List[bytes]:
        """The payloads of all records as bytes. Structured records are in their encoded form."""

    @property
    def attributes(self) -> List[Dict[str, str]]:
        """The attributes of all records, one dict per record."""

    @property
    def kinds(self) -> List[str]:
        """`"raw"` or `"hrecord"` for each record."""

    def rows(self) -> List[Dict[str, Any]]:
        """Returns `ReceivedRecord.row` of every record."""

    def values(self) -> List[_T]:
        """Returns `ReceivedRecord.value` of every record."""

    @property
    def shard_id(self) -> int:
        """Id of the shard that holds the first record. Without batch limits, it holds all of them."""

    @property
    def publish_time_ms(self) -> int:
        """Time of the first record's append in milliseconds since 1970, set by the server."""

    def _publish_times_ms(self) -> List[int]:
        """Returns `ReceivedRecord.publish_time_ms` of every record."""

    @property
    def encoded_bytes(self) -> int:
        """Size as received, in bytes, possibly compressed."""

    @property
    def is_redelivered(self) -> bool:
        """Whether this consumer has received any of these records before. Deliveries to other consumers are
        not detected.
        """

    def ack(self) -> None:
        """Acknowledges the records of the batch that were not nacked or rejected. Never blocks: acks are sent
        in groups.

        Raises `InvalidArgumentError` if the batch came from a reader, and `ClosedError` if the consumer has
        stopped.
        """

    def nack(self, delay: Optional[Seconds] = None) -> None:
        """Like `ReceivedRecord.nack`, for every record of the batch."""

    def postpone(self, delay: Seconds) -> None:
        """Like `ReceivedRecord.postpone`, for every record of the batch."""

    def extend(self) -> None:
        """Like `ReceivedRecord.extend`, for every record of the batch."""

    def reject(self, reason: str) -> None:
        """Like `ReceivedRecord.reject`, for every record of the batch."""

    @property
    def delivery_count(self) -> Optional[int]:
        """`ReceivedRecord.delivery_count`, which is the same for all records of a batch."""

    @property
    def is_last_attempt(self) -> bool:
        """`ReceivedRecord.is_last_attempt`, which is the same for all records of a batch."""

    def __len__(self) -> int: ...
    def __iter__(self) -> Iterator[ReceivedRecord[_T]]: ...

@final
class HandlerContext:
    """The optional second argument of a handler: the number of tries and the signals to give up.

    To test a handler, construct a context, and signal it with `interrupt`.

    >>> context = hstreamdb.HandlerContext(tries=2)
    >>> context.interrupt()
    >>> context.tries, context.is_stopping, context.is_cancelled
    (2, True, True)
    """

    def __new__(cls, *, tries: int = 1) -> "HandlerContext": ...
    def interrupt(self, *, stopping: bool = True) -> None:
        """Signals a constructed context as a stop does or, with `stopping=False`, as a lost lease does.

        Raises `TypeError` for the context of a consumer's handler.
        """

    @property
    def tries(self) -> int:
        """The number of calls in this attempt, starting at 1. For the attempt, see `delivery_count`."""

    @property
    def is_stopping(self) -> bool:
        """Whether the consumer is stopping or the run was cancelled, for example by Ctrl-C.

        A handler can then raise an exception to leave its records to the next consumer. Neither `on_error`
        nor `on_failure` applies to it, and the attempt does not count.
        """

    def stopping(self) -> Any:
        """Waits until `is_stopping` is true."""

    @property
    def is_cancelled(self) -> bool:
        """Whether the handler should give up: `is_stopping` is true, the consumer has lost its lease, the
        subscription was moved by a seek or recreated, or the handler has exceeded a time limit.

        An exception is then treated as after `is_stopping`. In the last case, the attempt has already
        failed.
        """

    def cancelled(self) -> Any:
        """Waits until `is_cancelled` is true, or the run has ended. A call that has ended is never cancelled."""

@final
class Receipt:
    """The pending result of `SyncProducer.submit`, `submit_many` or `append_nowait`. `result()` waits for
    it.

    Dropping a receipt does not cancel the append. Threads can share it.
    """

    def result(self, timeout: Optional[Seconds] = None) -> Any:
        """Waits for the append and returns the id (a list of ids for `submit_many`), or raises the append's
        error.

        Raises the built-in `TimeoutError` after `timeout` seconds. The append continues until `withdraw`.
        `done` tells this from an append that has failed with `hstreamdb.TimeoutError`.
        """

    def exception(self, timeout: Optional[Seconds] = None) -> Optional[BaseException]:
        """Waits for the append and returns its error, or `None`. Times out like `result`."""

    def _end_linger(self) -> None:
        """Sends the append without waiting for `batch_max_age_ms`."""

    def withdraw(self) -> bool:
        """Withdraws the append unless it was already sent. Never blocks.

        If it returns `True`, none of the records is or will be stored, and `result` raises
        `hstreamdb.CancelledError`. A named producer then stops.
        """

    def done(self) -> bool:
        """Returns whether the append is stored or has failed. Never blocks."""

@final
class Client(ClientCalls):
    """A connected client, returned by `hstreamdb.connect`. `async with` closes it.

    Most programs need only `create_stream`, `create_subscription`, `create_queue`, `append`,
    `producer`, `consumer`, `stream_reader`, `execute` and `query`.

    One client per process is enough: tasks, threads and event loops can share it.

    Management calls take `timeout`, a limit for the whole call, in seconds or as a `timedelta`. By
    default the client's timeouts apply. After `OutcomeUnknownError` the change may have been applied;
    the client has not retried it.
    """

    @property
    def nodes(self) -> List[Node]:
        """The cluster's nodes as last reported, as a list of `Node`. Refreshed in the background; never
        blocks.
        """

    @property
    def is_closed(self) -> bool:
        """Whether `close` has finished."""

    def events(self) -> "Events":
        """Returns an iterator over future membership and connection events."""

    def _for_upstream(self) -> Self:
        """Internal: returns the handle of this client for the upstream API."""

    def metrics(self) -> Dict[str, Any]:
        """Returns the metrics of this client and all its handles, by name.

        Counters and gauges are numbers. Durations are tuples of count, total seconds and maximum seconds.
        """

    def close(self, timeout: Optional[Seconds] = ...) -> Future[None]:
        """Closes the client gracefully. Idempotent.

        Producers flush and consumers send their acks. Remaining calls then fail with `ClosedError`, and the
        connections close. Takes at most `timeout` seconds (default 30; `None`: unlimited). Inside a handler
        it returns immediately, and the client closes after the handler returns.

        Raises `TimeoutError` if something did not finish in time, or the first error of a flush. The client
        is closed in both cases.
        """

    def append(
        self,
        stream: str,
        payload: Union[_V, Payload],
        key: Optional[Key] = None,
        attributes: Attributes = None,
        *,
        codec: _Codec[_V] = None,
        idempotency_key: Optional[IdempotencyKey] = None,
        deliver_at: Optional[datetime] = None,
        delay: Optional[Seconds] = None,
        timeout: Optional[Seconds] = None,
        **options: Unpack[AppendOptions],
    ) -> Future[RecordId]:
        """Appends one record and returns its id once it is stored.

        For many records, prefer a `producer`, which has more options and pipelines its appends.

        While no server is available, the call retries for `timeout` seconds, by default 120.

        `codec` is as for `producer`. An instance of a dataclass, or of a pydantic, msgspec or protobuf
        class, needs none.

        The other arguments are as for `Producer.append`. The options include `compression`, `on_misfit` and
        `convert`.

        Raises `NotFoundError` for an unknown stream, and the errors of `Producer.append`.
        """

    def append_many(
        self,
        stream: str,
        payloads: Iterable[Union[_V, Payload]],
        keys: Keys = None,
        attributes: ManyAttributes = None,
        *,
        codec: _Codec[_V] = None,
        idempotency_keys: Optional[Iterable[Optional[IdempotencyKey]]] = None,
        deliver_at: Union[None, datetime, Iterable[Optional[datetime]]] = None,
        delay: Union[None, Seconds, Iterable[Optional[Seconds]]] = None,
        timeout: Optional[Seconds] = None,
        **options: Unpack[AppendOptions],
    ) -> Future[List[RecordId]]:
        """Appends records in order and returns their ids once all are stored.

        Prefer `Producer.append_many`. Use this call for an occasional batch.

        Arguments as for `Producer.append_many`. The records of a shard form one batch if they fit.
        `timeout` and the options are as for `append`.

        Without `codec`, a list of models has the class of its first item as the codec.

        Raises the errors of `append`. The error of the first failed record has the attributes `ids` and
        `errors`.
        """

    def read_shard_reader(
        self,
        reader_id: str,
        max_batches: int = 1,
        *,
        wait: Seconds = 0.0,
    ) -> Future[List[ReceivedBatch]]:
        """Polls a server-side reader once and returns up to `max_batches` batches.

        Prefer `stream_reader`. Use this call if several programs take turns at one reader.

        The reader can belong to any program. The list is empty if nothing arrives within the reader's own
        timeout. `wait` is an upper bound for that timeout, in seconds.

        A poll advances the reader, so the client does not retry one that may have reached the server.
        Batches can be skipped after a cancellation or an error with `may_have_been_applied`. A
        `polled_reader` never skips batches.

        Raises `NotFoundError`, `FailedPreconditionError` for a gap in the log, `UnavailableError`,
        `TimeoutError` or `ClosedError`.
        """

    def producer(
        self,
        stream: str,
        *,
        codec: _Codec[_P] = None,
        on_batch: Optional[_Callback[BatchReport]] = None,
        **options: Unpack[ProducerOptions],
    ) -> "Producer[_P]":
        """Creates a producer for a stream.

        Takes the producer options, such as `batch_max_records`, `batch_max_age_ms`, `compression` and
        `flow_control_bytes`. `on_batch` receives a `BatchReport` for every batch. It runs on the event
        loop, or on a callback thread with `hstreamdb.sync`.

        With `codec`, the producer takes values of the codec's type. See `hstreamdb.Codec` for the possible
        codecs.

        Raises `InvalidArgumentError` for an unknown option; the message lists the valid ones.
        """

    def consumer(
        self,
        subscription: str,
        *,
        codec: _Codec[_T] = None,
        on_event: Optional[_Callback[ConsumerEvent]] = None,
        **options: Unpack[ConsumerOptions],
    ) -> "Consumer[_T]":
        """Creates a consumer for a subscription.

        Takes the consumer options, such as `name`, `prefetch_bytes`, `lease_ms` and `auto_extend_ms`.
        `on_event` receives every `ConsumerEvent`. It runs on the event loop, or on a callback thread with
        `hstreamdb.sync`.

        With `codec`, a record's `value()` is decoded and validated. See `hstreamdb.Codec` for the possible
        codecs.

        Raises `InvalidArgumentError` for an unknown option; the message lists the valid ones.
        """

    def shard_reader(
        self, stream: str, shard_id: int, *, codec: _Codec[_T] = None, **options: Unpack[ReaderOptions]
    ) -> "Reader[_T]":
        """Creates a reader for one shard. Options and errors as for `stream_reader`.

        Prefer `stream_reader`, which reads all shards. Use this reader to start or end at a record id, or
        to divide the shards among workers.
        """

    def stream_reader(self, stream: str, *, codec: _Codec[_T] = None, **options: Unpack[ReaderOptions]) -> "Reader[_T]":
        """Creates a reader for all shards of a stream, ordered within each shard. This is the recommended way
        to replay a stream: loop over its `records()`. It follows new records, unless `until="latest"` ends
        it after the stored ones.

        Takes the reader options, such as `from_`, `until` and `max_batches`. `from_` is `"earliest"`,
        `"latest"`, a `datetime`, milliseconds since 1970, a `timedelta` before now, or the `StreamPosition`
        of an earlier reader. Only the readers of one shard or key take a `RecordId`. `codec` is as for
        `consumer`.

        Raises `InvalidArgumentError` for an unknown option; the message lists the valid ones.
        """

    def single_shard_reader(
        self, stream: str, *, codec: _Codec[_T] = None, **options: Unpack[ReaderOptions]
    ) -> "Reader[_T]":
        """Creates a reader for a stream that has exactly one shard. Options and errors as for `stream_reader`.

        Prefer `stream_reader`, which works with any number of shards. Use this reader to start or end at a
        record id, or if the program depends on one order for all records.
        """

    def key_reader(
        self, stream: str, key: Key, *, codec: _Codec[_T] = None, **options: Unpack[ReaderOptions]
    ) -> "Reader[_T]":
        """Creates a reader for the records of one key. It ends at the record that was newest when it opened.
        Options and errors as for `stream_reader`.

        Prefer `stream_reader` to replay a stream. Use this reader for the history of one key, which the
        server filters.
        """

    def polled_reader(self, stream: str, shard_id: int, **options: Unpack[PolledReaderOptions]) -> "PolledReader":
        """Creates a reader for one shard that polls a server-side reader.

        Prefer `stream_reader`, which prefetches and leaves no state on the server. Use a polled reader if
        each read must be a separate request.

        Options: `from_`, `timeout_ms` (how long a read waits) and `reader_id`.
        """

    def execute(
        self, sql: str, params: Params = ..., *, codec: _Codec[_R] = None, timeout: Optional[Seconds] = None
    ) -> Future[QueryResult[_R]]:
        """Runs any statement that ends, and returns a `QueryResult`: the list of its rows, with a `row_count`.

        A `SELECT` reads the stored data. A change of a table waits for its outcome, and has rows only with
        `RETURNING`. Use `query` for `EMIT CHANGES`, and `select` for a result that is too large for memory.

        `params` is a sequence for the placeholders `$1` and `?`, or a mapping for `$name` and `:name`. The
        server binds the values, so they need no quoting.

        Each row is a `dict`, or the value of the `codec`. A dict has `datetime`, `date`, `time`,
        `timedelta`, `Decimal` and `bytes` values.

        `timeout` limits the whole call, in seconds.

        Issues the server's warnings as `QueryWarning`. Raises the statement's error, which has a
        `sqlstate`, `CodecError` for an invalid row, or `OutcomeUnknownError` if a change was sent and no
        response arrived.
        """

    def query(self, sql: str, params: Params = ..., *, codec: _Codec[_R] = None) -> "Rows[_R]":
        """Follows a `SELECT … EMIT CHANGES` and returns an iterator over its rows. For a result that ends,
        prefer `execute`.

        A `SELECT` from a stream is a push query. It sees the records that are appended after this call, or
        all records with `WITH (START = EARLIEST)`. It ends at its `LIMIT`, or when the iterator is closed
        or garbage-collected. Without `EMIT CHANGES`, a `SELECT` from a view or without `FROM` ends after
        its last row.

        `params` and `codec` are as for `execute`. An invalid row raises `CodecError` after the rows before
        it. Reading issues a `QueryWarning` if rows were dropped.

        Raises `InvalidArgumentError` for a parameter that has no SQL type. The first use of the iterator
        raises the errors of the statement.
        """

    def select(self, sql: str, params: Params = ..., *, codec: _Codec[_R] = None) -> "Rows[_R]":
        """Runs a `SELECT` over stored data, so the rows always end. The arguments and the rows are those of
        `query`.

        Prefer `execute`. Use this call for an Arrow table, or for a result that is too large for memory.

        The `SELECT` reads the records that its streams hold when it starts, and the current rows of its
        views. Closing the iterator cancels it on the server.

        The iterator raises `InvalidArgumentError` if the statement has `EMIT CHANGES` or exceeds its memory
        limit.
        """

    def __aenter__(self) -> Awaitable["Client"]: ...
    def __aexit__(self, *_exception: object) -> Awaitable[None]: ...

@final
class SyncClient(SyncClientCalls):
    """A connected client, returned by `hstreamdb.sync.connect`. `with` closes it.

    Most programs need only `create_stream`, `create_subscription`, `create_queue`, `append`,
    `producer`, `consumer`, `stream_reader`, `execute` and `query`.

    One client per process is enough: threads can share it.

    Management calls take `timeout`, a limit for the whole call, in seconds or as a `timedelta`. By
    default the client's timeouts apply. After `OutcomeUnknownError` the change may have been applied;
    the client has not retried it.
    """

    @property
    def nodes(self) -> List[Node]:
        """The cluster's nodes as last reported, as a list of `Node`. Refreshed in the background; never
        blocks.
        """

    @property
    def is_closed(self) -> bool:
        """Whether `close` has finished."""

    def events(self) -> "SyncEvents":
        """Returns an iterator over future membership and connection events."""

    def _for_upstream(self) -> Self:
        """Internal: returns the handle of this client for the upstream API."""

    def metrics(self) -> Dict[str, Any]:
        """Returns the metrics of this client and all its handles, by name.

        Counters and gauges are numbers. Durations are tuples of count, total seconds and maximum seconds.
        """

    def close(self, timeout: Optional[Seconds] = ...) -> None:
        """Closes the client gracefully. Idempotent.

        Producers flush and consumers send their acks. Remaining calls then fail with `ClosedError`, and the
        connections close. Takes at most `timeout` seconds (default 30; `None`: unlimited). Inside a handler
        it returns immediately, and the client closes after the handler returns.

        Raises `TimeoutError` if something did not finish in time, or the first error of a flush. The client
        is closed in both cases.
        """

    def append(
        self,
        stream: str,
        payload: Union[_V, Payload],
        key: Optional[Key] = None,
        attributes: Attributes = None,
        *,
        codec: _Codec[_V] = None,
        idempotency_key: Optional[IdempotencyKey] = None,
        deliver_at: Optional[datetime] = None,
        delay: Optional[Seconds] = None,
        timeout: Optional[Seconds] = None,
        **options: Unpack[AppendOptions],
    ) -> RecordId:
        """Appends one record and returns its id once it is stored.

        For many records, prefer a `producer`, which has more options and pipelines its appends.

        While no server is available, the call retries for `timeout` seconds, by default 120.

        `codec` is as for `producer`. An instance of a dataclass, or of a pydantic, msgspec or protobuf
        class, needs none.

        The other arguments are as for `Producer.append`. The options include `compression`, `on_misfit` and
        `convert`.

        Raises `NotFoundError` for an unknown stream, and the errors of `Producer.append`.
        """

    def append_many(
        self,
        stream: str,
        payloads: Iterable[Union[_V, Payload]],
        keys: Keys = None,
        attributes: ManyAttributes = None,
        *,
        codec: _Codec[_V] = None,
        idempotency_keys: Optional[Iterable[Optional[IdempotencyKey]]] = None,
        deliver_at: Union[None, datetime, Iterable[Optional[datetime]]] = None,
        delay: Union[None, Seconds, Iterable[Optional[Seconds]]] = None,
        timeout: Optional[Seconds] = None,
        **options: Unpack[AppendOptions],
    ) -> List[RecordId]:
        """Appends records in order and returns their ids once all are stored.

        Prefer `Producer.append_many`. Use this call for an occasional batch.

        Arguments as for `Producer.append_many`. The records of a shard form one batch if they fit.
        `timeout` and the options are as for `append`.

        Without `codec`, a list of models has the class of its first item as the codec.

        Raises the errors of `append`. The error of the first failed record has the attributes `ids` and
        `errors`.
        """

    def read_shard_reader(self, reader_id: str, max_batches: int = 1, *, wait: Seconds = 0.0) -> List[ReceivedBatch]:
        """Polls a server-side reader once and returns up to `max_batches` batches.

        Prefer `stream_reader`. Use this call if several programs take turns at one reader.

        The reader can belong to any program. The list is empty if nothing arrives within the reader's own
        timeout. `wait` is an upper bound for that timeout, in seconds.

        A poll advances the reader, so the client does not retry one that may have reached the server.
        Batches can be skipped after a cancellation or an error with `may_have_been_applied`. A
        `polled_reader` never skips batches.

        Raises `NotFoundError`, `FailedPreconditionError` for a gap in the log, `UnavailableError`,
        `TimeoutError` or `ClosedError`.
        """

    def producer(
        self,
        stream: str,
        *,
        codec: _Codec[_P] = None,
        on_batch: Optional[_Callback[BatchReport]] = None,
        **options: Unpack[ProducerOptions],
    ) -> "SyncProducer[_P]":
        """Creates a producer for a stream.

        Takes the producer options, such as `batch_max_records`, `batch_max_age_ms`, `compression` and
        `flow_control_bytes`. `on_batch` receives a `BatchReport` for every batch. It runs on the event
        loop, or on a callback thread with `hstreamdb.sync`.

        With `codec`, the producer takes values of the codec's type. See `hstreamdb.Codec` for the possible
        codecs.

        Raises `InvalidArgumentError` for an unknown option; the message lists the valid ones.
        """

    def consumer(
        self,
        subscription: str,
        *,
        codec: _Codec[_T] = None,
        on_event: Optional[_Callback[ConsumerEvent]] = None,
        **options: Unpack[ConsumerOptions],
    ) -> "SyncConsumer[_T]":
        """Creates a consumer for a subscription.

        Takes the consumer options, such as `name`, `prefetch_bytes`, `lease_ms` and `auto_extend_ms`.
        `on_event` receives every `ConsumerEvent`. It runs on the event loop, or on a callback thread with
        `hstreamdb.sync`.

        With `codec`, a record's `value()` is decoded and validated. See `hstreamdb.Codec` for the possible
        codecs.

        Raises `InvalidArgumentError` for an unknown option; the message lists the valid ones.
        """

    def shard_reader(
        self,
        stream: str,
        shard_id: int,
        *,
        codec: _Codec[_T] = None,
        **options: Unpack[ReaderOptions],
    ) -> "SyncReader[_T]":
        """Creates a reader for one shard. Options and errors as for `stream_reader`.

        Prefer `stream_reader`, which reads all shards. Use this reader to start or end at a record id, or
        to divide the shards among workers.
        """

    def stream_reader(
        self, stream: str, *, codec: _Codec[_T] = None, **options: Unpack[ReaderOptions]
    ) -> "SyncReader[_T]":
        """Creates a reader for all shards of a stream, ordered within each shard. This is the recommended way
        to replay a stream: loop over its `records()`. It follows new records, unless `until="latest"` ends
        it after the stored ones.

        Takes the reader options, such as `from_`, `until` and `max_batches`. `from_` is `"earliest"`,
        `"latest"`, a `datetime`, milliseconds since 1970, a `timedelta` before now, or the `StreamPosition`
        of an earlier reader. Only the readers of one shard or key take a `RecordId`. `codec` is as for
        `consumer`.

        Raises `InvalidArgumentError` for an unknown option; the message lists the valid ones.
        """

    def single_shard_reader(
        self, stream: str, *, codec: _Codec[_T] = None, **options: Unpack[ReaderOptions]
    ) -> "SyncReader[_T]":
        """Creates a reader for a stream that has exactly one shard. Options and errors as for `stream_reader`.

        Prefer `stream_reader`, which works with any number of shards. Use this reader to start or end at a
        record id, or if the program depends on one order for all records.
        """

    def key_reader(
        self, stream: str, key: Key, *, codec: _Codec[_T] = None, **options: Unpack[ReaderOptions]
    ) -> "SyncReader[_T]":
        """Creates a reader for the records of one key. It ends at the record that was newest when it opened.
        Options and errors as for `stream_reader`.

        Prefer `stream_reader` to replay a stream. Use this reader for the history of one key, which the
        server filters.
        """

    def polled_reader(self, stream: str, shard_id: int, **options: Unpack[PolledReaderOptions]) -> "SyncPolledReader":
        """Creates a reader for one shard that polls a server-side reader.

        Prefer `stream_reader`, which prefetches and leaves no state on the server. Use a polled reader if
        each read must be a separate request.

        Options: `from_`, `timeout_ms` (how long a read waits) and `reader_id`.
        """

    def execute(
        self, sql: str, params: Params = ..., *, codec: _Codec[_R] = None, timeout: Optional[Seconds] = None
    ) -> QueryResult[_R]:
        """Runs any statement that ends, and returns a `QueryResult`: the list of its rows, with a `row_count`.

        A `SELECT` reads the stored data. A change of a table waits for its outcome, and has rows only with
        `RETURNING`. Use `query` for `EMIT CHANGES`, and `select` for a result that is too large for memory.

        `params` is a sequence for the placeholders `$1` and `?`, or a mapping for `$name` and `:name`. The
        server binds the values, so they need no quoting.

        Each row is a `dict`, or the value of the `codec`. A dict has `datetime`, `date`, `time`,
        `timedelta`, `Decimal` and `bytes` values.

        `timeout` limits the whole call, in seconds.

        Issues the server's warnings as `QueryWarning`. Raises the statement's error, which has a
        `sqlstate`, `CodecError` for an invalid row, or `OutcomeUnknownError` if a change was sent and no
        response arrived.
        """

    def query(self, sql: str, params: Params = ..., *, codec: _Codec[_R] = None) -> "SyncRows[_R]":
        """Follows a `SELECT … EMIT CHANGES` and returns an iterator over its rows. For a result that ends,
        prefer `execute`.

        A `SELECT` from a stream is a push query. It sees the records that are appended after this call, or
        all records with `WITH (START = EARLIEST)`. It ends at its `LIMIT`, or when the iterator is closed
        or garbage-collected. Without `EMIT CHANGES`, a `SELECT` from a view or without `FROM` ends after
        its last row.

        `params` and `codec` are as for `execute`. An invalid row raises `CodecError` after the rows before
        it. Reading issues a `QueryWarning` if rows were dropped.

        Raises `InvalidArgumentError` for a parameter that has no SQL type. The first use of the iterator
        raises the errors of the statement.
        """

    def select(self, sql: str, params: Params = ..., *, codec: _Codec[_R] = None) -> "SyncRows[_R]":
        """Runs a `SELECT` over stored data, so the rows always end. The arguments and the rows are those of
        `query`.

        Prefer `execute`. Use this call for an Arrow table, or for a result that is too large for memory.

        The `SELECT` reads the records that its streams hold when it starts, and the current rows of its
        views. Closing the iterator cancels it on the server.

        The iterator raises `InvalidArgumentError` if the statement has `EMIT CHANGES` or exceeds its memory
        limit.
        """

    def __enter__(self) -> "SyncClient": ...
    def __exit__(self, *_exception: object) -> None: ...

@final
class Producer(Generic[_P]):
    """Appends records to one stream. Open it with `async with` or `await`.

    The end of the block closes it, and raises the first failure that no awaited append, `flush` or
    `on_batch` has reported. If another exception is leaving the block, the failure is logged instead.
    """

    @property
    def stream(self) -> str:
        """Name of the stream."""

    @property
    def pending(self) -> Pending:
        """The number of unresolved records and their payload bytes, as `Pending`."""

    @property
    def last_sequence(self) -> Optional[int]:
        """The highest sequence number that any shard has stored for the producer's name, or `None`.

        With several shards, lower numbers can be missing after an interrupted run.
        """

    def open(self) -> Future["Producer[_P]"]:
        """Looks up the stream's shards and returns the open producer.

        Raises `NotFoundError` for an unknown stream, `UnavailableError`, `TimeoutError` or `ClosedError`.
        """

    def append(
        self,
        payload: Union[_P, ReceivedRecord[Any]],
        key: Optional[Key] = None,
        attributes: Attributes = None,
        *,
        sequence: Optional[int] = None,
        idempotency_key: Optional[IdempotencyKey] = None,
        deliver_at: Optional[datetime] = None,
        delay: Optional[Seconds] = None,
    ) -> Future[RecordId]:
        """Appends one record and returns its id once it is stored.

        A bytes-like or `str` payload is a raw record, and a dict is a structured record. `key` is a string,
        an integer or a UUID. `attributes` is a mapping or pairs of strings.

        A `ReceivedRecord` keeps its kind, and also its key and attributes unless you override them. A
        producer with a codec encodes every other value with it. A producer with a `name` needs an
        increasing `sequence` number for each record.

        Records with the same `key` and `idempotency_key` are stored once within the stream's window, which
        is two minutes unless set. The id of a repeat has `is_duplicate`. Subscriptions deliver the record
        no earlier than the `datetime` in `deliver_at`, or than `delay` seconds after it is stored.

        For throughput, use `append_many`, or append many times before awaiting: records in flight share
        batches.

        Within a shard, records are stored in call order. Cancellation withdraws the record unless it was
        already sent.

        Raises `InvalidArgumentError` (code 207) if the record is too large, `OverloadedError` if the buffer
        is full, `OutcomeUnknownError` if the record may or may not be stored, `NotFoundError` if the stream
        was deleted, `TimeoutError` after `delivery_timeout_ms`, or `ClosedError`.
        """

    def append_nowait(
        self,
        payload: Union[_P, ReceivedRecord[Any]],
        key: Optional[Key] = None,
        attributes: Attributes = None,
        *,
        sequence: Optional[int] = None,
        idempotency_key: Optional[IdempotencyKey] = None,
        deliver_at: Optional[datetime] = None,
        delay: Optional[Seconds] = None,
    ) -> Future[RecordId]:
        """Like `append`, but raises `OverloadedError` instead of waiting for buffer space.

        Prefer `append`. Use this call if the program drops records under overload.

        With `hstreamdb.sync` it returns a `Receipt` instead of waiting for the outcome.
        """

    def append_many(
        self,
        payloads: Iterable[Union[_P, ReceivedRecord[Any]]],
        keys: Keys = None,
        attributes: ManyAttributes = None,
        *,
        sequences: Optional[Iterable[int]] = None,
        idempotency_keys: Optional[Iterable[Optional[IdempotencyKey]]] = None,
        deliver_at: Union[None, datetime, Iterable[Optional[datetime]]] = None,
        delay: Union[None, Seconds, Iterable[Optional[Seconds]]] = None,
    ) -> Future[List[RecordId]]:
        """Appends records in order and returns their ids once all are stored. This is the fastest way to
        append.

        `keys` is one key per payload, one key for all, or `None`. `attributes` is one mapping per payload,
        one for all, or `None`. `sequences` is one number per payload, such as a `range`, for a producer
        with a `name`. `idempotency_keys` has a key or `None` for each payload. `deliver_at` and `delay` are
        one per payload, or one for all.

        Raises the errors of `append`. If only some records fail, it raises the error of the first. Its
        `ids` has the id of each stored record and `None` for the others. Its `errors` is a list of `(start,
        end, error)`.
        """

    def _merges_calls(self) -> bool:
        """Internal: whether `_post` can take the records of several calls. Otherwise one misfit would fail all
        of them.
        """

    def _post(self, payloads: Iterable[Union[bytes, HRecord]], keys: Keys = None, *, tag: int) -> Future[None]:
        """Internal: appends records and waits only until the buffer accepts them. `on_batch` reports the
        outcome.

        `tag` is a non-zero number that identifies these records in `BatchReport.parts`. A record that joins
        no batch gets its own report.

        Raises `OverloadedError`, `ClosedError`, or `InvalidArgumentError` for a record that exceeds the
        flow-control limit. A failed call is partly appended only if its total size exceeds that limit;
        `on_batch` reports that part.
        """

    @overload
    async def append_table(  # pyright: ignore[reportOverlappingOverload]
        self,
        table: _ArrowStream,
        *,
        key: Optional[str] = None,
        first_sequence: int,
        nan: Literal["error", "keep", "null"] = "error",
        convert: bool = False,
        on_misfit: Optional[Literal["warn", "refuse", "ignore"]] = None,
        return_ids: Literal[False] = False,
    ) -> TableReport:
        """Appends each row of a table as a structured record, and returns the number of rows once all are
        stored.

        Use it for data that is already in a table. For Python objects, prefer `append_many`.

        `table` is any object with `__arrow_c_stream__`: a table or stream of pyarrow, polars, pandas or
        DuckDB, or a reader. `key` names the partition key column, which stays in the record. Times,
        decimals, bytes and large integers keep their types. NaN and infinities are an error, unless `nan`
        is `"keep"` or `"null"`.

        The call stops at a value that does not fit its declared column, unless `on_misfit` is `"warn"` or
        `"ignore"`. `convert` converts the values to those columns. Both default to the producer's options.

        A producer with a `name` numbers the rows from `first_sequence`. The result is then a `TableReport`:
        the number of rows, with `stored`, `skipped` and `last_sequence`. With `return_ids`, the result is
        the list of the records' ids.

        Raises `InvalidArgumentError` for a column or value that cannot be stored, and the errors of
        `append`. The error's `errors` lists the failed and the unsent rows as `(start, end, error)`. All
        other rows are stored.
        """

    @overload
    async def append_table(
        self,
        table: _ArrowStream,
        *,
        key: Optional[str] = None,
        first_sequence: Optional[int] = None,
        nan: Literal["error", "keep", "null"] = "error",
        convert: bool = False,
        on_misfit: Optional[Literal["warn", "refuse", "ignore"]] = None,
        return_ids: Literal[False] = False,
    ) -> int: ...
    @overload
    async def append_table(
        self,
        table: _ArrowStream,
        *,
        key: Optional[str] = None,
        first_sequence: Optional[int] = None,
        nan: Literal["error", "keep", "null"] = "error",
        convert: bool = False,
        on_misfit: Optional[Literal["warn", "refuse", "ignore"]] = None,
        return_ids: Literal[True],
    ) -> List[RecordId]: ...
    def flush(self) -> Future[None]:
        """Sends all open batches and waits until every earlier record is stored or has failed.

        Raises the first failure.
        """

    def flush_key(self, key: Key) -> Future[None]:
        """Like `flush`, but only for the shard of `key`.

        Raises the first failure, or `RoutingError` if no shard covers the key.
        """

    def flush_shard(self, shard_id: int) -> Future[None]:
        """Like `flush`, but only for one shard.

        Raises the first failure, or `RoutingError` if the stream has no such shard.
        """

    def close(self, timeout: Optional[Seconds] = ...) -> Future[CloseReport]:
        """Stops accepting records and returns a `CloseReport`. Idempotent.

        Waits at most `timeout` seconds (default 30; `None`: unlimited) for records in flight, then abandons
        the rest. It does not raise for failed records: the report counts them, and those that the program
        never sees are logged.
        """

    def __await__(self) -> Generator[Any, None, "Producer[_P]"]: ...
    def __aenter__(self) -> Awaitable["Producer[_P]"]: ...
    def __aexit__(self, *_exception: object) -> Awaitable[None]: ...

@final
class SyncProducer(Generic[_P]):
    """Appends records to one stream. Open it with `with` or `open`.

    The end of the block closes it, and raises the first failure that no receipt, `flush` or `on_batch`
    has reported. If another exception is leaving the block, the failure is logged instead.
    """

    @property
    def stream(self) -> str:
        """Name of the stream."""

    @property
    def pending(self) -> Pending:
        """The number of unresolved records and their payload bytes, as `Pending`."""

    @property
    def last_sequence(self) -> Optional[int]:
        """The highest sequence number that any shard has stored for the producer's name, or `None`.

        With several shards, lower numbers can be missing after an interrupted run.
        """

    def open(self) -> "SyncProducer[_P]":
        """Looks up the stream's shards and returns the open producer.

        Raises `NotFoundError` for an unknown stream, `UnavailableError`, `TimeoutError` or `ClosedError`.
        """

    def append(
        self,
        payload: Union[_P, ReceivedRecord[Any]],
        key: Optional[Key] = None,
        attributes: Attributes = None,
        *,
        sequence: Optional[int] = None,
        idempotency_key: Optional[IdempotencyKey] = None,
        deliver_at: Optional[datetime] = None,
        delay: Optional[Seconds] = None,
    ) -> RecordId:
        """Appends one record and returns its id once it is stored.

        A bytes-like or `str` payload is a raw record, and a dict is a structured record. `key` is a string,
        an integer or a UUID. `attributes` is a mapping or pairs of strings.

        A `ReceivedRecord` keeps its kind, and also its key and attributes unless you override them. A
        producer with a codec encodes every other value with it. A producer with a `name` needs an
        increasing `sequence` number for each record.

        Records with the same `key` and `idempotency_key` are stored once within the stream's window, which
        is two minutes unless set. The id of a repeat has `is_duplicate`. Subscriptions deliver the record
        no earlier than the `datetime` in `deliver_at`, or than `delay` seconds after it is stored.

        For throughput, use `append_many`, or append many times before awaiting: records in flight share
        batches.

        Within a shard, records are stored in call order. Cancellation withdraws the record unless it was
        already sent.

        Raises `InvalidArgumentError` (code 207) if the record is too large, `OverloadedError` if the buffer
        is full, `OutcomeUnknownError` if the record may or may not be stored, `NotFoundError` if the stream
        was deleted, `TimeoutError` after `delivery_timeout_ms`, or `ClosedError`.
        """

    def append_nowait(
        self,
        payload: Union[_P, ReceivedRecord[Any]],
        key: Optional[Key] = None,
        attributes: Attributes = None,
        *,
        sequence: Optional[int] = None,
        idempotency_key: Optional[IdempotencyKey] = None,
        deliver_at: Optional[datetime] = None,
        delay: Optional[Seconds] = None,
    ) -> Receipt:
        """Like `append`, but raises `OverloadedError` instead of waiting for buffer space.

        Prefer `append`. Use this call if the program drops records under overload.

        With `hstreamdb.sync` it returns a `Receipt` instead of waiting for the outcome.
        """

    def append_many(
        self,
        payloads: Iterable[Union[_P, ReceivedRecord[Any]]],
        keys: Keys = None,
        attributes: ManyAttributes = None,
        *,
        sequences: Optional[Iterable[int]] = None,
        idempotency_keys: Optional[Iterable[Optional[IdempotencyKey]]] = None,
        deliver_at: Union[None, datetime, Iterable[Optional[datetime]]] = None,
        delay: Union[None, Seconds, Iterable[Optional[Seconds]]] = None,
    ) -> List[RecordId]:
        """Appends records in order and returns their ids once all are stored. This is the fastest way to
        append.

        `keys` is one key per payload, one key for all, or `None`. `attributes` is one mapping per payload,
        one for all, or `None`. `sequences` is one number per payload, such as a `range`, for a producer
        with a `name`. `idempotency_keys` has a key or `None` for each payload. `deliver_at` and `delay` are
        one per payload, or one for all.

        Raises the errors of `append`. If only some records fail, it raises the error of the first. Its
        `ids` has the id of each stored record and `None` for the others. Its `errors` is a list of `(start,
        end, error)`.
        """

    def _merges_calls(self) -> bool:
        """Internal: whether `_post` can take the records of several calls. Otherwise one misfit would fail all
        of them.
        """

    def _post(self, payloads: Iterable[Union[bytes, HRecord]], keys: Keys = None, *, tag: int) -> None:
        """Internal: appends records and waits only until the buffer accepts them. `on_batch` reports the
        outcome.

        `tag` is a non-zero number that identifies these records in `BatchReport.parts`. A record that joins
        no batch gets its own report.

        Raises `OverloadedError`, `ClosedError`, or `InvalidArgumentError` for a record that exceeds the
        flow-control limit. A failed call is partly appended only if its total size exceeds that limit;
        `on_batch` reports that part.
        """

    @overload
    def append_table(
        self,
        table: _ArrowStream,
        *,
        key: Optional[str] = None,
        first_sequence: int,
        nan: Literal["error", "keep", "null"] = "error",
        convert: bool = False,
        on_misfit: Optional[Literal["warn", "refuse", "ignore"]] = None,
        return_ids: Literal[False] = False,
    ) -> TableReport:
        """Appends each row of a table as a structured record, and returns the number of rows once all are
        stored.

        Use it for data that is already in a table. For Python objects, prefer `append_many`.

        `table` is any object with `__arrow_c_stream__`: a table or stream of pyarrow, polars, pandas or
        DuckDB, or a reader. `key` names the partition key column, which stays in the record. Times,
        decimals, bytes and large integers keep their types. NaN and infinities are an error, unless `nan`
        is `"keep"` or `"null"`.

        The call stops at a value that does not fit its declared column, unless `on_misfit` is `"warn"` or
        `"ignore"`. `convert` converts the values to those columns. Both default to the producer's options.

        A producer with a `name` numbers the rows from `first_sequence`. The result is then a `TableReport`:
        the number of rows, with `stored`, `skipped` and `last_sequence`. With `return_ids`, the result is
        the list of the records' ids.

        Raises `InvalidArgumentError` for a column or value that cannot be stored, and the errors of
        `append`. The error's `errors` lists the failed and the unsent rows as `(start, end, error)`. All
        other rows are stored.
        """

    @overload
    def append_table(
        self,
        table: _ArrowStream,
        *,
        key: Optional[str] = None,
        first_sequence: Optional[int] = None,
        nan: Literal["error", "keep", "null"] = "error",
        convert: bool = False,
        on_misfit: Optional[Literal["warn", "refuse", "ignore"]] = None,
        return_ids: Literal[False] = False,
    ) -> int: ...
    @overload
    def append_table(
        self,
        table: _ArrowStream,
        *,
        key: Optional[str] = None,
        first_sequence: Optional[int] = None,
        nan: Literal["error", "keep", "null"] = "error",
        convert: bool = False,
        on_misfit: Optional[Literal["warn", "refuse", "ignore"]] = None,
        return_ids: Literal[True],
    ) -> List[RecordId]: ...
    def flush(self) -> None:
        """Sends all open batches and waits until every earlier record is stored or has failed.

        Raises the first failure.
        """

    def flush_key(self, key: Key) -> None:
        """Like `flush`, but only for the shard of `key`.

        Raises the first failure, or `RoutingError` if no shard covers the key.
        """

    def flush_shard(self, shard_id: int) -> None:
        """Like `flush`, but only for one shard.

        Raises the first failure, or `RoutingError` if the stream has no such shard.
        """

    def close(self, timeout: Optional[Seconds] = ...) -> CloseReport:
        """Stops accepting records and returns a `CloseReport`. Idempotent.

        Waits at most `timeout` seconds (default 30; `None`: unlimited) for records in flight, then abandons
        the rest. It does not raise for failed records: the report counts them, and those that the program
        never sees are logged.
        """

    def submit(
        self,
        payload: Union[_P, ReceivedRecord[Any]],
        key: Optional[Key] = None,
        attributes: Attributes = None,
        *,
        sequence: Optional[int] = None,
        idempotency_key: Optional[IdempotencyKey] = None,
        deliver_at: Optional[datetime] = None,
        delay: Optional[Seconds] = None,
    ) -> Receipt:
        """Appends one record and returns a `Receipt`. Waits for buffer space but not for the outcome, so
        consecutive records share a batch.

        Prefer `append`, or `append_many` for a list. Use `submit` if records arrive one at a time and a
        wait for each is too slow.
        """

    def submit_many(
        self,
        payloads: Iterable[Union[_P, ReceivedRecord[Any]]],
        keys: Keys = None,
        attributes: ManyAttributes = None,
        *,
        sequences: Optional[Iterable[int]] = None,
        idempotency_keys: Optional[Iterable[Optional[IdempotencyKey]]] = None,
        deliver_at: Union[None, datetime, Iterable[Optional[datetime]]] = None,
        delay: Union[None, Seconds, Iterable[Optional[Seconds]]] = None,
    ) -> Receipt:
        """Like `submit`, for many records. The receipt's result is the list of their ids.

        Prefer `append_many`. Use `submit_many` to prepare the next list while this one is stored.
        """

    def __enter__(self) -> "SyncProducer[_P]": ...
    def __exit__(self, *_exception: object) -> None: ...

@final
class Consumer(Generic[_T]):
    """Receives the records of a subscription. Start it with `async with` or `await`.

    `run_records` is the recommended way to process them. Iterate over the consumer if your own loop
    must decide when to acknowledge each batch.

    Unacknowledged records are redelivered. The consumer reconnects automatically.
    """

    @property
    def subscription(self) -> str:
        """Id of the subscription."""

    @property
    def name(self) -> str:
        """The consumer's name on the server. It may get a suffix if the requested name remains in use."""

    @property
    def state(self) -> Literal["connecting", "connected", "reconnecting", "stopping", "closed"]:
        """The state: `"connecting"`, `"connected"`, `"reconnecting"`, `"stopping"` or `"closed"`."""

    @property
    def stats(self) -> ConsumerStats:
        """The consumer's counters, as `ConsumerStats`."""

    def start(self) -> Future["Consumer[_T]"]:
        """Starts the consumer and returns it.

        Returns once the consumer is attached, or after the request timeout. In the second case it keeps
        trying in the background.

        Raises `NotFoundError` for an unknown subscription, `InvalidArgumentError` for an invalid name,
        `UnauthenticatedError` or `ClosedError`.
        """

    def records(self) -> _Records[_T]:
        """Returns an iterator over single records. A loop over the consumer itself gives batches.

        Prefer `run_records`, which acknowledges, retries and extends the ack timeout for you. Here you
        acknowledge each record yourself, and its ack timeout begins with its batch. If you leave the loop,
        the rest of the batch returns to the server. Raises the errors of `next_batch`.
        """

    async def next_batch(self, timeout: Optional[Seconds] = None) -> Optional[ReceivedBatch[_T]]:
        """Returns the next batch, or `None` after `stop`. Cancel-safe: a cancellation or timeout loses no
        batch.

        Prefer `run_records`, which acknowledges, retries and extends the ack timeout for you. Pull batches
        if your own loop must decide when to acknowledge, or ends once it has caught up.

        With `timeout`, it raises `TimeoutError` if no batch arrives within that many seconds. The consumer
        keeps running.

        An error that ends the consumer is raised once, after the batches already received: `NotFoundError`,
        `FailedPreconditionError` if the subscription is deleted, `UnauthenticatedError` or
        `InvalidArgumentError`.
        """

    @overload
    async def run(
        self,
        handler: _Handler[ReceivedBatch[_T]],
        *,
        on_failure: Optional[_OnFailure] = None,
        with_context: Literal[False] = False,
        **options: Unpack[HandlerOptions],
    ) -> None:
        """Calls `handler` for every batch and acknowledges the batch when the handler returns.

        `run_records` is the recommended way to process a subscription. Use `run` if the handler works on
        whole batches, as a bulk insert does.

        Runs until the consumer ends. `handler` is a coroutine function or a plain function. If it returns a
        `Receipt`, a future or a collection of them, the batch is acknowledged only when that work has
        succeeded. The next call does not wait for receipts, and `retries` do not apply to them.

        A failed batch returns after a growing delay, and concurrent record handlers keep the order of each
        key. In a test or a script, pass `until_caught_up=True`: the run then ends after the stored records,
        and raises a handler's failure.

        Takes the handler options, including `concurrency` (default 1), `retries`, `on_error`,
        `call_timeout_ms`, `max_ack_extension_ms`, `stop_grace_ms` and `stop_timeout_ms`. For `run`,
        `batch_max_records`, `batch_max_bytes` and `batch_max_wait_ms` set the size of a batch. With
        `with_context`, the handler receives a `HandlerContext` as its second argument. Handlers see the
        caller's context variables.

        Each exception of the handler is logged to `hstreamdb.handler` with its traceback, and passed to
        `on_failure` as a `HandlerFailure`. That function returns `"skip"`, `"acknowledge"`, `"nack"`,
        `"reject"`, `"stop"`, a retry delay in seconds or as a `timedelta`, or `None` to apply `retries` and
        `on_error`. It can be a coroutine function.

        With `hstreamdb.sync`, handlers are plain functions. They run in the calling thread, or in
        `concurrency` threads.

        A handler that is cancelled with its run, or that raises after `HandlerContext.is_cancelled`, has
        not failed: its records return to the server, whatever `on_error` says.

        A handler that exceeds `call_timeout_ms`, or `max_ack_extension_ms` (one hour, without retries), has
        failed with `hstreamdb.errors.TimeoutError`. Its task is cancelled, or its thread is replaced. It
        keeps its records until it ends, for at most `max_overdue_ms`. The calling thread cannot be
        replaced, so the run waits for it.

        Raises `TypeError` at once for a handler that could never run, such as a generator function or one
        with other parameters. Raises the error that ended the consumer. If a handler failure stopped it,
        that is a `ClosedError` caused by the handler's exception.
        """

    @overload
    async def run(
        self,
        handler: _ContextHandler[ReceivedBatch[_T]],
        *,
        on_failure: Optional[_OnFailure] = None,
        with_context: Literal[True],
        **options: Unpack[HandlerOptions],
    ) -> None: ...
    @overload
    async def run_records(
        self,
        handler: _Handler[ReceivedRecord[_T]],
        *,
        on_failure: Optional[_OnFailure] = None,
        with_context: Literal[False] = False,
        **options: Unpack[HandlerOptions],
    ) -> None:
        """Calls `handler` for every record and acknowledges the record when the handler returns.

        `run_records` is the recommended way to process a subscription. Use `run` if the handler works on
        whole batches, as a bulk insert does.

        Runs until the consumer ends. `handler` is a coroutine function or a plain function. If it returns a
        `Receipt`, a future or a collection of them, the record is acknowledged only when that work has
        succeeded. The next call does not wait for receipts, and `retries` do not apply to them.

        A failed record returns after a growing delay, and concurrent record handlers keep the order of each
        key. In a test or a script, pass `until_caught_up=True`: the run then ends after the stored records,
        and raises a handler's failure.

        Takes the handler options, including `concurrency` (default 1), `retries`, `on_error`,
        `call_timeout_ms`, `max_ack_extension_ms`, `stop_grace_ms` and `stop_timeout_ms`. For `run`,
        `batch_max_records`, `batch_max_bytes` and `batch_max_wait_ms` set the size of a batch. With
        `with_context`, the handler receives a `HandlerContext` as its second argument. Handlers see the
        caller's context variables.

        Each exception of the handler is logged to `hstreamdb.handler` with its traceback, and passed to
        `on_failure` as a `HandlerFailure`. That function returns `"skip"`, `"acknowledge"`, `"nack"`,
        `"reject"`, `"stop"`, a retry delay in seconds or as a `timedelta`, or `None` to apply `retries` and
        `on_error`. It can be a coroutine function.

        With `hstreamdb.sync`, handlers are plain functions. They run in the calling thread, or in
        `concurrency` threads.

        A handler that is cancelled with its run, or that raises after `HandlerContext.is_cancelled`, has
        not failed: its records return to the server, whatever `on_error` says.

        A handler that exceeds `call_timeout_ms`, or `max_ack_extension_ms` (one hour, without retries), has
        failed with `hstreamdb.errors.TimeoutError`. Its task is cancelled, or its thread is replaced. It
        keeps its records until it ends, for at most `max_overdue_ms`. The calling thread cannot be
        replaced, so the run waits for it.

        Raises `TypeError` at once for a handler that could never run, such as a generator function or one
        with other parameters. Raises the error that ended the consumer. If a handler failure stopped it,
        that is a `ClosedError` caused by the handler's exception.
        """

    @overload
    async def run_records(
        self,
        handler: _ContextHandler[ReceivedRecord[_T]],
        *,
        on_failure: Optional[_OnFailure] = None,
        with_context: Literal[True],
        **options: Unpack[HandlerOptions],
    ) -> None: ...
    def ack(self, ids: Union[Id, Iterable[Id]]) -> None:
        """Acknowledges one record id or an iterable of ids. Never blocks.

        It skips records that were nacked or rejected, until the program receives them again.

        Raises `ClosedError` if the consumer has stopped, and `OverloadedError` if about 100,000 ranges are
        waiting for a connection. None of the ids is acknowledged in that case.
        """

    def nack(self, ids: Union[Id, Iterable[Id]], delay: Optional[Seconds] = None) -> None:
        """Like `ReceivedRecord.nack`, for one record id or an iterable of ids."""

    def postpone(self, ids: Union[Id, Iterable[Id]], delay: Seconds) -> None:
        """Like `ReceivedRecord.postpone`, for one record id or an iterable of ids."""

    def extend(self, ids: Union[Id, Iterable[Id]]) -> None:
        """Like `ReceivedRecord.extend`, for one record id or an iterable of ids."""

    def reject(self, ids: Union[Id, Iterable[Id]], reason: str) -> None:
        """Like `ReceivedRecord.reject`, for one record id or an iterable of ids."""

    def pause(self) -> None:
        """Pauses delivery until `resume`: no further handler or retry starts, and `next_batch` waits. Never
        blocks.

        The consumer stays attached, prefetches and sends acks.
        """

    def resume(self) -> None:
        """Resumes delivery after `pause`. Never blocks."""

    @property
    def is_paused(self) -> bool:
        """Whether delivery is paused."""

    def stop_on_signal(self, timeout: Optional[Seconds] = ...) -> None:
        """Makes SIGTERM and SIGINT shut the consumer down gracefully. Call it after `start`. Outside the main
        thread, which alone can handle signals, it logs a warning instead.

        On a signal, `run` returns once the running handlers have finished, and a loop over the consumer
        ends after its current batch. Acks and appends keep working meanwhile, for at most `timeout` seconds
        (default 30; `None`: unlimited). Earlier signal handlers are called too. A second signal has its
        usual effect.

        A handler that blocks cannot be interrupted. At the timeout the consumer logs a warning and leaves
        its records to the next consumer, but `run` returns only after the handler.
        """

    def flush_acks(self) -> Future[None]:
        """Waits until all earlier acks have been sent.

        The protocol does not confirm acks. Only a clean `stop` proves that the server has read them.

        Raises `ClosedError` if the consumer ends first.
        """

    def stop_delivery(self) -> None:
        """Stops delivery but keeps sending acks, so that handlers can finish before `stop`."""

    def stop(self, timeout: Optional[Seconds] = ...) -> Future[StopReport]:
        """Stops the consumer and returns a `StopReport`. Idempotent.

        Waits at most `timeout` seconds (default 30; `None`: unlimited) for handlers to finish and acks to
        be sent. No handler starts after this call, even if it is not awaited. Inside a handler it returns
        immediately and reports that handler as unfinished.
        """

    def __await__(self) -> Generator[Any, None, "Consumer[_T]"]: ...
    def __aenter__(self) -> Awaitable["Consumer[_T]"]: ...
    def __aexit__(self, *_exception: object) -> Awaitable[None]: ...
    def __aiter__(self) -> "Consumer[_T]": ...
    async def __anext__(self) -> ReceivedBatch[_T]: ...

@final
class SyncConsumer(Generic[_T]):
    """Receives the records of a subscription. Start it with `with` or `start`.

    `run_records` is the recommended way to process them. Iterate over the consumer if your own loop
    must decide when to acknowledge each batch.

    Unacknowledged records are redelivered. The consumer reconnects automatically.
    """

    @property
    def subscription(self) -> str:
        """Id of the subscription."""

    @property
    def name(self) -> str:
        """The consumer's name on the server. It may get a suffix if the requested name remains in use."""

    @property
    def state(self) -> Literal["connecting", "connected", "reconnecting", "stopping", "closed"]:
        """The state: `"connecting"`, `"connected"`, `"reconnecting"`, `"stopping"` or `"closed"`."""

    @property
    def stats(self) -> ConsumerStats:
        """The consumer's counters, as `ConsumerStats`."""

    def start(self) -> "SyncConsumer[_T]":
        """Starts the consumer and returns it.

        Returns once the consumer is attached, or after the request timeout. In the second case it keeps
        trying in the background.

        Raises `NotFoundError` for an unknown subscription, `InvalidArgumentError` for an invalid name,
        `UnauthenticatedError` or `ClosedError`.
        """

    def records(self) -> _Records[_T]:
        """Returns an iterator over single records. A loop over the consumer itself gives batches.

        Prefer `run_records`, which acknowledges, retries and extends the ack timeout for you. Here you
        acknowledge each record yourself, and its ack timeout begins with its batch. If you leave the loop,
        the rest of the batch returns to the server. Raises the errors of `next_batch`.
        """

    def next_batch(self, timeout: Optional[Seconds] = None) -> Optional[ReceivedBatch[_T]]:
        """Returns the next batch, or `None` after `stop`. Cancel-safe: a cancellation or timeout loses no
        batch.

        Prefer `run_records`, which acknowledges, retries and extends the ack timeout for you. Pull batches
        if your own loop must decide when to acknowledge, or ends once it has caught up.

        With `timeout`, it raises `TimeoutError` if no batch arrives within that many seconds. The consumer
        keeps running.

        An error that ends the consumer is raised once, after the batches already received: `NotFoundError`,
        `FailedPreconditionError` if the subscription is deleted, `UnauthenticatedError` or
        `InvalidArgumentError`.
        """

    @overload
    def run(
        self,
        handler: _SyncHandler[ReceivedBatch[_T]],
        *,
        on_failure: Optional[_SyncOnFailure] = None,
        with_context: Literal[False] = False,
        **options: Unpack[HandlerOptions],
    ) -> None:
        """Calls `handler` for every batch and acknowledges the batch when the handler returns.

        `run_records` is the recommended way to process a subscription. Use `run` if the handler works on
        whole batches, as a bulk insert does.

        Runs until the consumer ends. `handler` is a coroutine function or a plain function. If it returns a
        `Receipt`, a future or a collection of them, the batch is acknowledged only when that work has
        succeeded. The next call does not wait for receipts, and `retries` do not apply to them.

        A failed batch returns after a growing delay, and concurrent record handlers keep the order of each
        key. In a test or a script, pass `until_caught_up=True`: the run then ends after the stored records,
        and raises a handler's failure.

        Takes the handler options, including `concurrency` (default 1), `retries`, `on_error`,
        `call_timeout_ms`, `max_ack_extension_ms`, `stop_grace_ms` and `stop_timeout_ms`. For `run`,
        `batch_max_records`, `batch_max_bytes` and `batch_max_wait_ms` set the size of a batch. With
        `with_context`, the handler receives a `HandlerContext` as its second argument. Handlers see the
        caller's context variables.

        Each exception of the handler is logged to `hstreamdb.handler` with its traceback, and passed to
        `on_failure` as a `HandlerFailure`. That function returns `"skip"`, `"acknowledge"`, `"nack"`,
        `"reject"`, `"stop"`, a retry delay in seconds or as a `timedelta`, or `None` to apply `retries` and
        `on_error`. It can be a coroutine function.

        With `hstreamdb.sync`, handlers are plain functions. They run in the calling thread, or in
        `concurrency` threads.

        A handler that is cancelled with its run, or that raises after `HandlerContext.is_cancelled`, has
        not failed: its records return to the server, whatever `on_error` says.

        A handler that exceeds `call_timeout_ms`, or `max_ack_extension_ms` (one hour, without retries), has
        failed with `hstreamdb.errors.TimeoutError`. Its task is cancelled, or its thread is replaced. It
        keeps its records until it ends, for at most `max_overdue_ms`. The calling thread cannot be
        replaced, so the run waits for it.

        Raises `TypeError` at once for a handler that could never run, such as a generator function or one
        with other parameters. Raises the error that ended the consumer. If a handler failure stopped it,
        that is a `ClosedError` caused by the handler's exception.
        """

    @overload
    def run(
        self,
        handler: _SyncContextHandler[ReceivedBatch[_T]],
        *,
        on_failure: Optional[_SyncOnFailure] = None,
        with_context: Literal[True],
        **options: Unpack[HandlerOptions],
    ) -> None: ...
    @overload
    def run_records(
        self,
        handler: _SyncHandler[ReceivedRecord[_T]],
        *,
        on_failure: Optional[_SyncOnFailure] = None,
        with_context: Literal[False] = False,
        **options: Unpack[HandlerOptions],
    ) -> None:
        """Calls `handler` for every record and acknowledges the record when the handler returns.

        `run_records` is the recommended way to process a subscription. Use `run` if the handler works on
        whole batches, as a bulk insert does.

        Runs until the consumer ends. `handler` is a coroutine function or a plain function. If it returns a
        `Receipt`, a future or a collection of them, the record is acknowledged only when that work has
        succeeded. The next call does not wait for receipts, and `retries` do not apply to them.

        A failed record returns after a growing delay, and concurrent record handlers keep the order of each
        key. In a test or a script, pass `until_caught_up=True`: the run then ends after the stored records,
        and raises a handler's failure.

        Takes the handler options, including `concurrency` (default 1), `retries`, `on_error`,
        `call_timeout_ms`, `max_ack_extension_ms`, `stop_grace_ms` and `stop_timeout_ms`. For `run`,
        `batch_max_records`, `batch_max_bytes` and `batch_max_wait_ms` set the size of a batch. With
        `with_context`, the handler receives a `HandlerContext` as its second argument. Handlers see the
        caller's context variables.

        Each exception of the handler is logged to `hstreamdb.handler` with its traceback, and passed to
        `on_failure` as a `HandlerFailure`. That function returns `"skip"`, `"acknowledge"`, `"nack"`,
        `"reject"`, `"stop"`, a retry delay in seconds or as a `timedelta`, or `None` to apply `retries` and
        `on_error`. It can be a coroutine function.

        With `hstreamdb.sync`, handlers are plain functions. They run in the calling thread, or in
        `concurrency` threads.

        A handler that is cancelled with its run, or that raises after `HandlerContext.is_cancelled`, has
        not failed: its records return to the server, whatever `on_error` says.

        A handler that exceeds `call_timeout_ms`, or `max_ack_extension_ms` (one hour, without retries), has
        failed with `hstreamdb.errors.TimeoutError`. Its task is cancelled, or its thread is replaced. It
        keeps its records until it ends, for at most `max_overdue_ms`. The calling thread cannot be
        replaced, so the run waits for it.

        Raises `TypeError` at once for a handler that could never run, such as a generator function or one
        with other parameters. Raises the error that ended the consumer. If a handler failure stopped it,
        that is a `ClosedError` caused by the handler's exception.
        """

    @overload
    def run_records(
        self,
        handler: _SyncContextHandler[ReceivedRecord[_T]],
        *,
        on_failure: Optional[_SyncOnFailure] = None,
        with_context: Literal[True],
        **options: Unpack[HandlerOptions],
    ) -> None: ...
    def ack(self, ids: Union[Id, Iterable[Id]]) -> None:
        """Acknowledges one record id or an iterable of ids. Never blocks.

        It skips records that were nacked or rejected, until the program receives them again.

        Raises `ClosedError` if the consumer has stopped, and `OverloadedError` if about 100,000 ranges are
        waiting for a connection. None of the ids is acknowledged in that case.
        """

    def nack(self, ids: Union[Id, Iterable[Id]], delay: Optional[Seconds] = None) -> None:
        """Like `ReceivedRecord.nack`, for one record id or an iterable of ids."""

    def postpone(self, ids: Union[Id, Iterable[Id]], delay: Seconds) -> None:
        """Like `ReceivedRecord.postpone`, for one record id or an iterable of ids."""

    def extend(self, ids: Union[Id, Iterable[Id]]) -> None:
        """Like `ReceivedRecord.extend`, for one record id or an iterable of ids."""

    def reject(self, ids: Union[Id, Iterable[Id]], reason: str) -> None:
        """Like `ReceivedRecord.reject`, for one record id or an iterable of ids."""

    def pause(self) -> None:
        """Pauses delivery until `resume`: no further handler or retry starts, and `next_batch` waits. Never
        blocks.

        The consumer stays attached, prefetches and sends acks.
        """

    def resume(self) -> None:
        """Resumes delivery after `pause`. Never blocks."""

    @property
    def is_paused(self) -> bool:
        """Whether delivery is paused."""

    def stop_on_signal(self, timeout: Optional[Seconds] = ...) -> None:
        """Makes SIGTERM and SIGINT shut the consumer down gracefully. Call it after `start`. Outside the main
        thread, which alone can handle signals, it logs a warning instead.

        On a signal, `run` returns once the running handlers have finished, and a loop over the consumer
        ends after its current batch. Acks and appends keep working meanwhile, for at most `timeout` seconds
        (default 30; `None`: unlimited). Earlier signal handlers are called too. A second signal has its
        usual effect.

        A handler that blocks cannot be interrupted. At the timeout the consumer logs a warning and leaves
        its records to the next consumer, but `run` returns only after the handler.
        """

    def flush_acks(self) -> None:
        """Waits until all earlier acks have been sent.

        The protocol does not confirm acks. Only a clean `stop` proves that the server has read them.

        Raises `ClosedError` if the consumer ends first.
        """

    def stop_delivery(self) -> None:
        """Stops delivery but keeps sending acks, so that handlers can finish before `stop`."""

    def stop(self, timeout: Optional[Seconds] = ...) -> StopReport:
        """Stops the consumer and returns a `StopReport`. Idempotent.

        Waits at most `timeout` seconds (default 30; `None`: unlimited) for handlers to finish and acks to
        be sent. No handler starts after this call, even if it is not awaited. Inside a handler it returns
        immediately and reports that handler as unfinished.
        """

    def __enter__(self) -> "SyncConsumer[_T]": ...
    def __exit__(self, *_exception: object) -> None: ...
    def __iter__(self) -> "SyncConsumer[_T]": ...
    def __next__(self) -> ReceivedBatch[_T]: ...

@final
class Reader(Generic[_T]):
    """Reads a shard, stream or key from a position, without a subscription. Open it with `async with` or
    `await`.

    Loop over `records()`, or over the reader itself for whole batches. After a lost connection it
    resumes automatically, without duplicates or gaps.
    """

    @property
    def stream(self) -> str:
        """Name of the stream."""

    def records(self) -> "ReaderRecords[_T]":
        """Returns an iterator over single records. A loop over the reader itself gives batches.

        Unless the reader has an end, such as `until="latest"`, the loop then waits for new records. If you
        leave it, `position` and the next loop continue after its last record. Raises the errors of
        `next_batch`.
        """

    def open(self) -> Future["Reader[_T]"]:
        """Opens the reader and returns it. `"latest"` and an end time are resolved at this point.

        Raises `NotFoundError` for an unknown stream or shard, `InvalidArgumentError` for contradictory
        bounds or a position or record id of other shards, `UnavailableError` or `ClosedError`.
        """

    async def next_batch(self, timeout: Optional[Seconds] = None) -> Optional[ReceivedBatch[_T]]:
        """Returns the next batch, or `None` once `until` or `max_batches` is reached or the reader is closed.

        Opens the reader if necessary. Cancel-safe: a cancellation or timeout loses no batch.

        An error that ends the reader is raised by every read until `close`: `NotFoundError`,
        `InvalidArgumentError`, or `UnavailableError` after the cluster has been unreachable for
        `max_outage_ms`. If no batch arrives within `timeout` or the option `timeout_ms`, it raises
        `TimeoutError` and the reader stays usable.
        """

    @property
    def position(self) -> StreamPosition:
        """The position after the last batch or record returned. Pass it as `from_` to resume with another
        reader.

        The batch of a cancelled call does not count: the next call returns it.
        """

    @property
    def gaps(self) -> List[ReadGap]:
        """The last 100 gaps that the reader skipped, as `ReadGap`, oldest first."""

    @property
    def gap_count(self) -> int:
        """Total number of gaps so far."""

    async def to_pandas(self) -> Any:
        """Returns the remaining records as a pandas frame. Needs pandas and pyarrow. `as_table` sets the
        columns.

        Raises `InvalidArgumentError` unless the reader has an end, such as `until="latest"`.
        """

    def as_table(
        self,
        schema: Optional[_ArrowSchema] = None,
        *,
        infer_records: Optional[int] = ...,
        ignore_extra: bool = False,
        metadata: bool = False,
        exact: bool = False,
    ) -> "Reader[_T]":
        """Sets how records become the columns of a table, and returns this reader.

        `schema` is a `pyarrow.Schema`, a `polars.Schema` or another Arrow schema. Without one, the first
        `infer_records` records (`None`: all) determine it. By default these are 10,000, and those of the
        first million that need other types. A field that is not in the schema is an error, unless
        `ignore_extra` is set. `metadata` adds the columns `@id`, `@key` and `@time`.

        With `exact`, declared columns keep their SQL values: `TIMESTAMP` has no zone, and `JSON` is
        `arrow.json`.

        Raises `InvalidArgumentError` for a type as which records cannot be read.
        """

    def __arrow_c_stream__(self, requested_schema: Optional[object] = None) -> object:
        """Exports the remaining records as an Arrow stream, for `polars.DataFrame(reader)`,
        `pyarrow.table(reader)` or DuckDB. It opens the reader if necessary. It blocks the calling thread,
        also with asyncio.

        Raises `InvalidArgumentError` unless the reader has an end, `CodecError` if no schema can be
        inferred, `FailedPreconditionError` for a second read, and the errors of `open` and `next_batch`.
        """

    def close(self) -> Future[None]:
        """Stops reading. Idempotent."""

    def __await__(self) -> Generator[Any, None, "Reader[_T]"]: ...
    def __aenter__(self) -> Awaitable["Reader[_T]"]: ...
    def __aexit__(self, *_exception: object) -> Awaitable[None]: ...
    def __aiter__(self) -> "Reader[_T]": ...
    async def __anext__(self) -> ReceivedBatch[_T]: ...

@final
class SyncReader(Generic[_T]):
    """Reads a shard, stream or key from a position, without a subscription. Open it with `with` or `open`.

    Loop over `records()`, or over the reader itself for whole batches. After a lost connection it
    resumes automatically, without duplicates or gaps.
    """

    @property
    def stream(self) -> str:
        """Name of the stream."""

    def records(self) -> "ReaderRecords[_T]":
        """Returns an iterator over single records. A loop over the reader itself gives batches.

        Unless the reader has an end, such as `until="latest"`, the loop then waits for new records. If you
        leave it, `position` and the next loop continue after its last record. Raises the errors of
        `next_batch`.
        """

    def open(self) -> "SyncReader[_T]":
        """Opens the reader and returns it. `"latest"` and an end time are resolved at this point.

        Raises `NotFoundError` for an unknown stream or shard, `InvalidArgumentError` for contradictory
        bounds or a position or record id of other shards, `UnavailableError` or `ClosedError`.
        """

    def next_batch(self, timeout: Optional[Seconds] = None) -> Optional[ReceivedBatch[_T]]:
        """Returns the next batch, or `None` once `until` or `max_batches` is reached or the reader is closed.

        Opens the reader if necessary. Cancel-safe: a cancellation or timeout loses no batch.

        An error that ends the reader is raised by every read until `close`: `NotFoundError`,
        `InvalidArgumentError`, or `UnavailableError` after the cluster has been unreachable for
        `max_outage_ms`. If no batch arrives within `timeout` or the option `timeout_ms`, it raises
        `TimeoutError` and the reader stays usable.
        """

    @property
    def position(self) -> StreamPosition:
        """The position after the last batch or record returned. Pass it as `from_` to resume with another
        reader.

        The batch of a cancelled call does not count: the next call returns it.
        """

    @property
    def gaps(self) -> List[ReadGap]:
        """The last 100 gaps that the reader skipped, as `ReadGap`, oldest first."""

    @property
    def gap_count(self) -> int:
        """Total number of gaps so far."""

    def to_pandas(self) -> Any:
        """Returns the remaining records as a pandas frame. Needs pandas and pyarrow. `as_table` sets the
        columns.

        Raises `InvalidArgumentError` unless the reader has an end, such as `until="latest"`.
        """

    def as_table(
        self,
        schema: Optional[_ArrowSchema] = None,
        *,
        infer_records: Optional[int] = ...,
        ignore_extra: bool = False,
        metadata: bool = False,
        exact: bool = False,
    ) -> "SyncReader[_T]":
        """Sets how records become the columns of a table, and returns this reader.

        `schema` is a `pyarrow.Schema`, a `polars.Schema` or another Arrow schema. Without one, the first
        `infer_records` records (`None`: all) determine it. By default these are 10,000, and those of the
        first million that need other types. A field that is not in the schema is an error, unless
        `ignore_extra` is set. `metadata` adds the columns `@id`, `@key` and `@time`.

        With `exact`, declared columns keep their SQL values: `TIMESTAMP` has no zone, and `JSON` is
        `arrow.json`.

        Raises `InvalidArgumentError` for a type as which records cannot be read.
        """

    def __arrow_c_stream__(self, requested_schema: Optional[object] = None) -> object:
        """Exports the remaining records as an Arrow stream, for `polars.DataFrame(reader)`,
        `pyarrow.table(reader)` or DuckDB. It opens the reader if necessary. It blocks the calling thread,
        also with asyncio.

        Raises `InvalidArgumentError` unless the reader has an end, `CodecError` if no schema can be
        inferred, `FailedPreconditionError` for a second read, and the errors of `open` and `next_batch`.
        """

    def close(self) -> None:
        """Stops reading. Idempotent."""

    def __enter__(self) -> "SyncReader[_T]": ...
    def __exit__(self, *_exception: object) -> None: ...
    def __iter__(self) -> "SyncReader[_T]": ...
    def __next__(self) -> ReceivedBatch[_T]: ...

@final
class ReaderRecords(Generic[_T]):
    """The records of a reader, returned by its `records`. Use `async for`, or `for` with `hstreamdb.sync`."""

    def __iter__(self) -> "ReaderRecords[_T]": ...
    def __next__(self) -> ReceivedRecord[_T]: ...
    def __aiter__(self) -> "ReaderRecords[_T]": ...
    async def __anext__(self) -> ReceivedRecord[_T]: ...

@final
class PolledReader:
    """Reads one shard by polling a server-side reader. Open it with `async with` or `await`.

    It never prefetches. Otherwise prefer `Client.shard_reader`, which is faster and leaves no state on
    the server.
    """

    @property
    def stream(self) -> str:
        """Name of the stream."""

    @property
    def shard_id(self) -> int:
        """Id of the shard."""

    def open(self) -> Future["PolledReader"]:
        """Creates the reader on the server and returns this object. `"latest"` is resolved at this point.

        Raises `AlreadyExistsError` if the reader id is in use, `NotFoundError` for an unknown shard,
        `InvalidArgumentError`, `UnavailableError`, `TimeoutError` or `ClosedError`.
        """

    async def read(self, max_batches: int = 1) -> List[ReceivedBatch]:
        """Returns the next batches, at most `max_batches`, or an empty list if none arrives within
        `timeout_ms`.

        Cancel-safe: a cancellation or timeout loses no batch.

        Raises `InvalidArgumentError` if `max_batches` is 0, `NotFoundError` if the shard was deleted,
        `UnavailableError`, `TimeoutError` or `ClosedError`. The next read resumes at the same position.
        """

    @property
    def position(self) -> StreamPosition:
        """The position after the last batch that `read` returned. Another reader can resume from it."""

    @property
    def reader_id(self) -> Optional[str]:
        """The reader's current id on the server, or `None` if it has none. The id changes when the reader is
        recreated.
        """

    @property
    def gaps(self) -> List[ReadGap]:
        """The last 100 gaps that the reader skipped, as `ReadGap`, oldest first."""

    @property
    def gap_count(self) -> int:
        """Total number of gaps so far."""

    def close(self) -> Future[None]:
        """Stops reading and deletes the reader on the server. Can be called again, also after an error.

        If the deletion fails, the error names the reader id that remains on the server.
        """

    def __await__(self) -> Generator[Any, None, "PolledReader"]: ...
    def __aenter__(self) -> Awaitable["PolledReader"]: ...
    def __aexit__(self, *_exception: object) -> Awaitable[None]: ...

@final
class SyncPolledReader:
    """Reads one shard by polling a server-side reader. Open it with `with` or `open`.

    It never prefetches. Otherwise prefer `SyncClient.shard_reader`, which is faster and leaves no state
    on the server.
    """

    @property
    def stream(self) -> str:
        """Name of the stream."""

    @property
    def shard_id(self) -> int:
        """Id of the shard."""

    def open(self) -> "SyncPolledReader":
        """Creates the reader on the server and returns this object. `"latest"` is resolved at this point.

        Raises `AlreadyExistsError` if the reader id is in use, `NotFoundError` for an unknown shard,
        `InvalidArgumentError`, `UnavailableError`, `TimeoutError` or `ClosedError`.
        """

    def read(self, max_batches: int = 1) -> List[ReceivedBatch]:
        """Returns the next batches, at most `max_batches`, or an empty list if none arrives within
        `timeout_ms`.

        Cancel-safe: a cancellation or timeout loses no batch.

        Raises `InvalidArgumentError` if `max_batches` is 0, `NotFoundError` if the shard was deleted,
        `UnavailableError`, `TimeoutError` or `ClosedError`. The next read resumes at the same position.
        """

    @property
    def position(self) -> StreamPosition:
        """The position after the last batch that `read` returned. Another reader can resume from it."""

    @property
    def reader_id(self) -> Optional[str]:
        """The reader's current id on the server, or `None` if it has none. The id changes when the reader is
        recreated.
        """

    @property
    def gaps(self) -> List[ReadGap]:
        """The last 100 gaps that the reader skipped, as `ReadGap`, oldest first."""

    @property
    def gap_count(self) -> int:
        """Total number of gaps so far."""

    def close(self) -> None:
        """Stops reading and deletes the reader on the server. Can be called again, also after an error.

        If the deletion fails, the error names the reader id that remains on the server.
        """

    def __enter__(self) -> "SyncPolledReader": ...
    def __exit__(self, *_exception: object) -> None: ...

@final
class Rows(Generic[_R]):
    """An async iterator over the rows of a query, returned by `Client.query` or `select`. `async with`
    closes it.

    Each row is a `dict`, or the value of the `codec`. Rows arrive in order and exactly once, even
    across reconnects. Prefetching is bounded.
    """

    def open(self) -> Future["Rows[_R]"]:
        """Waits until the query has started and returns this iterator. `with` and the first read also wait for
        that.

        Raises `InvalidArgumentError` if the statement is not a `SELECT` or the server rejects it (the
        message has the position), `NotFoundError` for an unknown stream or view, `UnimplementedError` if
        the server does not support queries or parameters, `UnavailableError`, `TimeoutError` or
        `ClosedError`.
        """

    async def all(self) -> List[_R]:
        """Returns all remaining rows as a list. An error or a cancellation closes the query.

        Raises the errors of `next_batch`, and `InvalidArgumentError` for a push query without `LIMIT`.
        """

    @property
    def columns(self) -> List[str]:
        """The names of the columns, in order. Empty if they are not known, as for a push query with `*`. For
        `*` over stored records, the list grows as rows with further fields arrive.

        Raises `ClosedError` until the query has started.
        """

    @property
    def warnings(self) -> List[QueryWarning]:
        """One `QueryWarning` for each reason why the result may be incomplete, with its current count of rows.

        Raises `ClosedError` until the query has started.
        """

    @property
    def progress(self) -> Optional[ScanProgress]:
        """How much the server has read, as `ScanProgress`. `None` unless the statement reads stored records.

        Raises `ClosedError` until the query has started.
        """

    async def next_batch(self) -> Optional[List[_R]]:
        """Waits for at least one row and returns all available rows as a list. Returns `None` after the last
        row or `close`.

        Cancel-safe: a cancellation or timeout loses no row.

        Raises the errors of `open`. An error that ends the query is raised by every read until `close`:
        `FailedPreconditionError` or `NotFoundError` if it has ended on the server, or `UnavailableError`
        after the cluster has been unreachable for `max_outage_ms`.
        """

    async def to_pandas(self) -> Any:
        """Returns the remaining rows as a pandas frame. Needs pandas and pyarrow. `as_table` sets the columns.

        Raises `InvalidArgumentError` unless the result has an end.
        """

    def as_table(
        self,
        schema: Optional[_ArrowSchema] = None,
        *,
        infer_records: Optional[int] = ...,
        ignore_extra: bool = False,
        exact: bool = False,
    ) -> "Rows[_R]":
        """Sets how rows become the columns of a table, and returns this iterator. The arguments are as for a
        reader.

        Raises `InvalidArgumentError` for a type as which rows cannot be read.
        """

    def __arrow_c_stream__(self, requested_schema: Optional[object] = None) -> object:
        """Exports the remaining rows as an Arrow stream, for `polars.DataFrame(rows)`, `pyarrow.table(rows)`
        or DuckDB. It blocks the calling thread, also with asyncio.

        Raises `CodecError` if no schema can be inferred, `FailedPreconditionError` for a second read or in
        the middle of a loop over the rows, and the errors of `all`.
        """

    def close(self) -> Future[None]:
        """Ends the query and deletes its resources on the server. Can be called again, also after an error.

        If the deletion fails, the error names what remains on the server.
        """

    def __await__(self) -> Generator[Any, None, "Rows[_R]"]: ...
    def __aenter__(self) -> Awaitable["Rows[_R]"]: ...
    def __aexit__(self, *_exception: object) -> Awaitable[None]: ...
    def __aiter__(self) -> "Rows[_R]": ...
    async def __anext__(self) -> _R: ...

@final
class SyncRows(Generic[_R]):
    """An iterator over the rows of a query, returned by `SyncClient.query` or `select`. `with` closes it.

    Each row is a `dict`, or the value of the `codec`. Rows arrive in order and exactly once, even
    across reconnects. Prefetching is bounded.
    """

    def open(self) -> "SyncRows[_R]":
        """Waits until the query has started and returns this iterator. `with` and the first read also wait for
        that.

        Raises `InvalidArgumentError` if the statement is not a `SELECT` or the server rejects it (the
        message has the position), `NotFoundError` for an unknown stream or view, `UnimplementedError` if
        the server does not support queries or parameters, `UnavailableError`, `TimeoutError` or
        `ClosedError`.
        """

    def all(self) -> List[_R]:
        """Returns all remaining rows as a list. An error or a cancellation closes the query.

        Raises the errors of `next_batch`, and `InvalidArgumentError` for a push query without `LIMIT`.
        """

    @property
    def columns(self) -> List[str]:
        """The names of the columns, in order. Empty if they are not known, as for a push query with `*`. For
        `*` over stored records, the list grows as rows with further fields arrive.

        Raises `ClosedError` until the query has started.
        """

    @property
    def warnings(self) -> List[QueryWarning]:
        """One `QueryWarning` for each reason why the result may be incomplete, with its current count of rows.

        Raises `ClosedError` until the query has started.
        """

    @property
    def progress(self) -> Optional[ScanProgress]:
        """How much the server has read, as `ScanProgress`. `None` unless the statement reads stored records.

        Raises `ClosedError` until the query has started.
        """

    def next_batch(self) -> Optional[List[_R]]:
        """Waits for at least one row and returns all available rows as a list. Returns `None` after the last
        row or `close`.

        Cancel-safe: a cancellation or timeout loses no row.

        Raises the errors of `open`. An error that ends the query is raised by every read until `close`:
        `FailedPreconditionError` or `NotFoundError` if it has ended on the server, or `UnavailableError`
        after the cluster has been unreachable for `max_outage_ms`.
        """

    def to_pandas(self) -> Any:
        """Returns the remaining rows as a pandas frame. Needs pandas and pyarrow. `as_table` sets the columns.

        Raises `InvalidArgumentError` unless the result has an end.
        """

    def as_table(
        self,
        schema: Optional[_ArrowSchema] = None,
        *,
        infer_records: Optional[int] = ...,
        ignore_extra: bool = False,
        exact: bool = False,
    ) -> "SyncRows[_R]":
        """Sets how rows become the columns of a table, and returns this iterator. The arguments are as for a
        reader.

        Raises `InvalidArgumentError` for a type as which rows cannot be read.
        """

    def __arrow_c_stream__(self, requested_schema: Optional[object] = None) -> object:
        """Exports the remaining rows as an Arrow stream, for `polars.DataFrame(rows)`, `pyarrow.table(rows)`
        or DuckDB. It blocks the calling thread, also with asyncio.

        Raises `CodecError` if no schema can be inferred, `FailedPreconditionError` for a second read or in
        the middle of a loop over the rows, and the errors of `all`.
        """

    def close(self) -> None:
        """Ends the query and deletes its resources on the server. Can be called again, also after an error.

        If the deletion fails, the error names what remains on the server.
        """

    def __enter__(self) -> "SyncRows[_R]": ...
    def __exit__(self, *_exception: object) -> None: ...
    def __iter__(self) -> "SyncRows[_R]": ...
    def __next__(self) -> _R: ...

@final
class Events:
    """An async iterator over the membership and connection events of a client.

    It buffers 256 unread events and then drops the oldest; see `dropped`.
    """

    def next(self) -> Future[Optional[ClientEvent]]:
        """Returns the next `ClientEvent`, or `None` after the `"closed"` event."""

    @property
    def dropped(self) -> int:
        """Number of events dropped because the buffer was full."""

    def __aiter__(self) -> "Events": ...
    def __anext__(self) -> Awaitable[ClientEvent]: ...

@final
class SyncEvents:
    """An iterator over the membership and connection events of a client.

    It buffers 256 unread events and then drops the oldest; see `dropped`.
    """

    def next(self) -> Optional[ClientEvent]:
        """Returns the next `ClientEvent`, or `None` after the `"closed"` event."""

    @property
    def dropped(self) -> int:
        """Number of events dropped because the buffer was full."""

    def __iter__(self) -> "SyncEvents": ...
    def __next__(self) -> ClientEvent: ...

class HStreamError(Exception):
    """Base class of all client errors. The message is one line that says what to do."""

    kind: Optional[str]
    operation: Optional[str]
    resource: Optional[str]
    #: gRPC status number.
    status: Optional[int]
    #: Error code of the server.
    code: Optional[int]
    #: PostgreSQL's code for the kind of error, such as "23505" for a duplicate key.
    sqlstate: Optional[str]
    #: The line and the column in the SQL statement, both from 1.
    position: Optional[Tuple[int, int]]
    message: Optional[str]
    #: Additional data from the server, as parsed JSON.
    extra: Any
    #: `host:port` of the node where the error occurred.
    node: Optional[str]
    #: Total number of attempts; 0 if none was made.
    tries: int
    retryable: bool
    may_have_been_applied: bool
    #: For `append_many`: the id of each stored record, and None for each failed one.
    ids: Optional[List[Optional[RecordId]]]
    #: For `append_many`: every failed range as (start, end, error).
    errors: Optional[List[Tuple[int, int, "HStreamError"]]]

class UnavailableError(HStreamError):
    """No node could serve the call."""

class RoutingError(HStreamError):
    """The call reached a node that does not own the resource, even after a new lookup."""

class NotFoundError(HStreamError):
    """The resource does not exist."""

class AlreadyExistsError(HStreamError):
    """A resource with that name already exists."""

class InvalidArgumentError(HStreamError):
    """The input is invalid; a retry with the same input cannot succeed."""

class FailedPreconditionError(HStreamError):
    """The state of the resource does not allow the call."""

class UnauthenticatedError(HStreamError):
    """Credentials are missing or wrong."""

class PermissionDeniedError(HStreamError):
    """The credentials do not allow the call."""

class TimeoutError(HStreamError, builtins.TimeoutError):
    """The deadline passed."""

class OutcomeUnknownError(HStreamError):
    """The response was lost after the request was sent, so the call may have been applied."""

class OverloadedError(HStreamError):
    """A limit was reached: flow control, a queue or a server quota."""

class ClosedError(HStreamError):
    """The client, producer, consumer or reader was closed."""

class CancelledError(HStreamError):
    """The caller cancelled the call."""

class CodecError(HStreamError):
    """Bytes could not be decoded or encoded."""

class UnimplementedError(HStreamError):
    """The server does not support the call."""

class InternalError(HStreamError):
    """The server failed or sent an invalid response."""
