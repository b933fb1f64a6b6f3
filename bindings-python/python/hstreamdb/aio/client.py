"""The client of the upstream API, implemented on `hstreamdb.Client`.

It is for existing programs. New programs use `hstreamdb.connect`, with `producer.append`, `consumer.run_records` and
`stream_reader`.
"""

import asyncio
import logging
import math
from datetime import timedelta
from typing import (
    Any,
    AsyncContextManager,
    Awaitable,
    Callable,
    Dict,
    Iterable,
    Iterator,
    List,
    NamedTuple,
    Optional,
    Union,
    cast,
)
from urllib.parse import urlparse

from .._native import Client, HRecord, PolledReader, connect
from ..errors import ClosedError
from ..record_id import RecordId
from ..resources import Shard, Stream, Subscription
from ..types import Record
from ..utils import encode_payload
from .consumer import Consumer, ProcessingFunc, records_of
from .errors import invalid, published
from .messages import SpecialOffset, start_of
from .producer import QUICK_TRIES, BufferedProducer, compression_of

__all__ = ["HStreamDBClient", "insecure_client", "secure_client"]

logger = logging.getLogger(__name__)

#: Assumed upper limit for the timeout of a reader that another program created, in milliseconds.
_LONGEST_READ = 60_000


class CreatedReader(NamedTuple):
    """The result of `create_reader`, with the fields of the server's response."""

    streamName: str
    shardId: int
    shardOffset: Any
    readerId: str
    #: Milliseconds.
    timeout: int


class ScopedReader:
    """The reader that `with_reader` provides."""

    def __init__(self, reader: PolledReader) -> None:
        self._reader = reader

    @published
    async def read(self, max_records: int) -> Iterator[Record]:
        """Returns the records of the next `max_records` batches at most, or none after the reader's timeout."""
        return _records(await self._reader.read(max_records))


class _Scope:
    """The context manager that `with_reader` returns."""

    def __init__(self, open: Callable[[], Awaitable[PolledReader]]) -> None:
        self._open = open
        self._reader: Optional[PolledReader] = None

    @published
    async def __aenter__(self) -> ScopedReader:
        reader = await self._open()
        self._reader = reader
        return ScopedReader(reader)

    @published
    async def __aexit__(self, *exception: Any) -> None:
        if self._reader is not None:
            await self._reader.close()


class HStreamDBClient:
    """A client of the upstream API. It connects on first use, and `async with` closes it.

    The `client` property is the underlying `hstreamdb.Client`.
    """

    def __init__(
        self, host: str = "127.0.0.1", port: Union[int, str] = 6570, credentials: Optional[Any] = None
    ) -> None:
        if credentials is not None:
            raise TypeError(
                "grpcio credentials are opaque and cannot be used: use secure_client with the same certificates in PEM"
            )
        self._start(_url("hstream", host, port), {})

    @classmethod
    def over(cls, client: Client) -> "HStreamDBClient":
        """Wraps an existing `hstreamdb.Client`, which can have any options, in the upstream API."""
        made = cls.__new__(cls)
        made._start("", {})
        made._use(client)
        return made

    @classmethod
    def _of(cls, url: str, options: Dict[str, Any]) -> "HStreamDBClient":
        made = cls.__new__(cls)
        made._start(url, options)
        return made

    def _start(self, url: str, options: Dict[str, Any]) -> None:
        self._url = url
        self._options = options
        self._client: Optional[Client] = None
        #: The handle of `_client` that makes the calls. In an outage they fail promptly, as upstream's programs expect.
        self._handle: Optional[Client] = None
        self._connecting: Optional["asyncio.Future[Client]"] = None
        self._is_closed = False
        #: Timeout of each reader that this client created, in milliseconds.
        self._reader_waits: Dict[str, int] = {}

    @property
    def client(self) -> Client:
        """The underlying `hstreamdb.Client`, which shares this client's connections.

        Raises `ClosedError` if the client has not connected yet.
        """
        if self._client is None:
            raise ClosedError("the client is not connected yet: await init_cluster_info() first")
        return self._client

    def _use(self, client: Client) -> None:
        self._client = client
        self._handle = client._for_upstream()

    async def _connected(self) -> Client:
        if self._handle is not None:
            return self._handle
        if self._is_closed:
            raise ClosedError("the client was closed")
        if self._connecting is None:
            connecting: "asyncio.Future[Client]" = asyncio.ensure_future(connect(self._url, **self._options))
            connecting.add_done_callback(self._has_connected)
            self._connecting = connecting
        # Other tasks may be waiting for the same connection.
        return (await asyncio.shield(self._connecting))._for_upstream()

    def _has_connected(self, connecting: "asyncio.Future[Client]") -> None:
        self._connecting = None
        if not connecting.cancelled() and connecting.exception() is None:
            self._use(connecting.result())

    @published
    async def init_cluster_info(self) -> None:
        """Connects, unless already connected."""
        await self._connected()

    @published
    async def close(self) -> None:
        """Closes the client and its producers and consumers once in-flight work is done. Idempotent."""
        self._is_closed = True
        if self._connecting is not None:
            await asyncio.wait([self._connecting])
        if self._client is not None:
            await self._client.close()

    @published
    async def create_stream(
        self, name: str, replication_factor: int = 1, backlog: Union[int, timedelta] = 0, shard_count: int = 1
    ) -> None:
        """Creates a stream. `backlog` is the retention in seconds; 0 means unlimited."""
        if replication_factor < 1:
            raise invalid(203, "InvalidReplicaFactor")
        if shard_count < 1:
            raise invalid(205, "InvalidShardCount")
        client = await self._connected()
        # 1 is also the default, so it is treated as unspecified.
        copies: Dict[str, Any] = {} if replication_factor == 1 else {"replication_factor": replication_factor}
        await client.create_stream(
            name, backlog_duration_secs=backlog, shard_count=shard_count, if_not_exists=False, **copies
        )

    @published
    async def delete_stream(self, name: str, ignore_non_exist: bool = False, force: bool = False) -> None:
        """Deletes a stream. `force` deletes it even if it has subscriptions."""
        client = await self._connected()
        await client.delete_stream(name, ignore_missing=ignore_non_exist, force=force)

    @published
    async def list_streams(self) -> Iterator[Stream]:
        """Lists all streams."""
        client = await self._connected()
        return iter(await client.list_streams())

    @published
    async def append(
        self,
        name: str,
        payloads: Iterable[Any],
        key: Optional[str] = None,
        compresstype: Optional[str] = None,
        compresslevel: int = 9,
    ) -> Iterator[RecordId]:
        """Appends bytes, strings and dicts as one batch and returns their ids.

        `compresstype` is None or `"gzip"`. `compresslevel` is 0 to 9.

        New programs use `hstreamdb.Producer.append_many`.
        """
        options = compression_of(compresstype, compresslevel)
        # Programs written for the upstream client expect an outage to fail quickly.
        options["retry_max_attempts"] = QUICK_TRIES
        client = self._handle or await self._connected()
        # A single str or bytes must not be split into items; `append_many` rejects it.
        if not isinstance(payloads, (list, str, bytes)):
            payloads = list(payloads)
        if not payloads:
            raise invalid(206, "BatchedRecord shouldn't be Nothing")
        try:
            appending = client.append_many(name, _with_upstream_numbers(payloads), key, **options)
        except TypeError:
            # Raises the same error as `BufferedProducer.append` does.
            for payload in payloads:
                encode_payload(payload)
            raise
        return iter(await appending)

    def new_producer(
        self,
        append_callback: Optional[BufferedProducer.AppendCallback] = None,
        size_trigger: int = 0,
        time_trigger: Union[float, timedelta] = 0,
        workers: int = 1,
        retry_count: int = 0,
        retry_max_delay: Union[float, timedelta] = 60,
        compresstype: Optional[str] = None,
        compresslevel: int = 9,
    ) -> BufferedProducer:
        """Creates a producer that batches records.

        A batch is sent before its payloads exceed `size_trigger` bytes (0: the servers' limit), when its first record
        is `time_trigger` seconds old (0: no time limit), or when it is flushed.

        A failed batch is retried `retry_count` times (negative: unlimited) unless the error is permanent. The back-off
        is 1, 2, 4, … seconds, up to `retry_max_delay`. With `retry_count` 0, the producer makes a few attempts within
        about two seconds. `workers` has no effect, and a value above 1 logs a warning.

        New programs use `hstreamdb.Producer.append`.
        """
        return BufferedProducer(
            self._connected,
            append_callback=append_callback,
            size_trigger=size_trigger,
            time_trigger=time_trigger,
            workers=workers,
            retry_count=retry_count,
            retry_max_delay=retry_max_delay,
            compresstype=compresstype,
            compresslevel=compresslevel,
        )

    @published
    async def list_shards(self, stream_name: str) -> List[Shard]:
        """Lists the shards of a stream."""
        client = await self._connected()
        return list(await client.list_shards(stream_name))

    @published
    async def create_subscription(
        self,
        subscription_id: str,
        stream_name: str,
        ack_timeout: Union[int, timedelta] = 600,
        max_unacks: int = 10000,
        offset: Union[int, str] = SpecialOffset.LATEST,
    ) -> None:
        """Creates a subscription. `ack_timeout` is in seconds. `offset` is `SpecialOffset.EARLIEST` or `.LATEST`."""
        client = await self._connected()
        await client.create_subscription(
            subscription_id,
            stream_name,
            ack_timeout_secs=ack_timeout,
            max_unacked_records=max_unacks,
            offset=cast(Any, (offset if isinstance(offset, str) else SpecialOffset.Name(offset)).lower()),
            if_not_exists=False,
        )

    @published
    async def list_subscriptions(self) -> Iterator[Subscription]:
        """Lists all subscriptions."""
        client = await self._connected()
        return iter(await client.list_subscriptions())

    @published
    async def does_subscription_exist(self, subscription_id: str) -> bool:
        """Returns whether the subscription exists."""
        client = await self._connected()
        return await client.subscription_exists(subscription_id)

    @published
    async def delete_subscription(self, subscription_id: str, force: bool = False) -> None:
        """Deletes a subscription. `force` deletes it even if it has consumers."""
        client = await self._connected()
        await client.delete_subscription(subscription_id, force=force)

    def new_consumer(self, name: str, subscription_id: str, processing_func: ProcessingFunc) -> Consumer:
        """Creates a consumer. Its `start` method calls `processing_func(ack, stop, records)` for every batch.

        New programs use `hstreamdb.Consumer.run_records`.
        """
        return Consumer(name, subscription_id, self._connected, processing_func)

    def with_reader(
        self,
        stream_name: str,
        reader_id: str,
        shard_offset: Any,
        timeout: Union[int, timedelta],
        shard_id: Optional[int] = None,
        stream_key: Optional[str] = None,
    ) -> AsyncContextManager[ScopedReader]:
        """Creates a reader for an `async with` block and deletes it afterwards. Arguments as for `create_reader`.

        New programs use `hstreamdb.Client.stream_reader`.
        """

        async def open() -> PolledReader:
            shard = await self._shard(stream_name, shard_id, stream_key)
            client = await self._connected()
            return await client.polled_reader(
                stream_name, shard, from_=_start(shard_offset, shard), timeout_ms=timeout, reader_id=reader_id
            )

        return _Scope(open)

    @published
    async def create_reader(
        self,
        stream_name: str,
        reader_id: str,
        shard_offset: Any,
        timeout: Union[int, timedelta],
        shard_id: Optional[int] = None,
        stream_key: Optional[str] = None,
    ) -> CreatedReader:
        """Creates a reader that stays on the server until it is deleted.

        It reads the shard `shard_id`, or the shard of `stream_key`. `timeout` is how long a read waits for records, in
        milliseconds.

        New programs use `hstreamdb.Client.stream_reader`.
        """
        shard = await self._shard(stream_name, shard_id, stream_key)
        client = await self._connected()
        await client.create_shard_reader(
            stream_name, shard, from_=_start(shard_offset, shard), timeout_ms=timeout, reader_id=reader_id
        )
        if isinstance(timeout, timedelta):
            timeout = math.ceil(timeout / timedelta(milliseconds=1))
        self._reader_waits[reader_id] = timeout
        return CreatedReader(stream_name, shard, shard_offset, reader_id, timeout)

    @published
    async def read_reader(self, reader_id: str, max_records: int) -> Iterator[Record]:
        """Returns the records of the next `max_records` batches at most, or none after the reader's timeout.

        New programs use `hstreamdb.Client.stream_reader`.
        """
        client = await self._connected()
        wait = self._reader_waits.get(reader_id, _LONGEST_READ) / 1000
        return _records(await client.read_shard_reader(reader_id, max_records, wait=wait))

    @published
    async def delete_reader(self, reader_id: str) -> None:
        """Deletes a reader."""
        client = await self._connected()
        await client.delete_shard_reader(reader_id)
        self._reader_waits.pop(reader_id, None)

    async def _shard(self, stream_name: str, shard_id: Optional[int], key: Optional[str]) -> int:
        if shard_id is not None:
            return shard_id
        return await self._find_shard_id(stream_name, key)

    async def _find_shard_id(self, stream_name: str, key: Optional[str] = None) -> int:
        client = await self._connected()
        return (await client.shard_for_key(stream_name, key or "")).id

    async def __aenter__(self) -> "HStreamDBClient":
        return self

    async def __aexit__(self, *exception: Any) -> None:
        await self.close()


async def insecure_client(
    host: str = "127.0.0.1", port: Union[int, str] = 6570, url: Optional[str] = None
) -> HStreamDBClient:
    """Connects without TLS. `url`, such as `hstream://host:6570`, overrides `host` and `port`.

    Raises `KeyError` if the URL has another scheme.
    """
    return await _connect("hstream", host, port, url, {})


async def secure_client(
    host: str = "127.0.0.1",
    port: Union[int, str] = 6570,
    url: Optional[str] = None,
    is_creds_file: bool = False,
    root_certificates: Optional[Any] = None,
    private_key: Optional[Any] = None,
    certificate_chain: Optional[Any] = None,
) -> HStreamDBClient:
    """Connects to every node over TLS. `url`, such as `hstreams://host:6570`, overrides `host` and `port`.

    The certificates and the key are PEM bytes, or file paths if `is_creds_file` is true. Without `root_certificates`,
    the system's root certificates are trusted. The key and the chain are for mutual TLS.

    Raises `KeyError` if the URL has another scheme.
    """
    kind = "path" if is_creds_file else "pem"
    given = {
        "tls_ca_" + kind: root_certificates,
        "tls_key_" + kind: private_key,
        "tls_cert_" + kind: certificate_chain,
    }
    options = {name: value for name, value in given.items() if value is not None}
    return await _connect("hstreams", host, port, url, options)


@published
async def _connect(
    scheme: str, host: str, port: Union[int, str], url: Optional[str], options: Dict[str, Any]
) -> HStreamDBClient:
    if url:
        parsed = urlparse(url)
        if parsed.scheme != scheme:
            raise KeyError("the url %r does not start with %s://" % (url, scheme))
    client = HStreamDBClient._of(url or _url(scheme, host, port), options)
    await client.init_cluster_info()
    return client


def _with_upstream_numbers(payloads: Any) -> Any:
    """Encodes the dicts of a list, because `append_many` would give each large integer a type label."""
    if not isinstance(payloads, list):
        return payloads
    return [HRecord(payload) if isinstance(payload, dict) else payload for payload in payloads]


def _url(scheme: str, host: str, port: Union[int, str]) -> str:
    if ":" in host and not host.startswith("["):
        host = "[%s]" % host
    return "%s://%s:%s" % (scheme, host, port)


def _start(shard_offset: Any, shard_id: int) -> Union[str, int, RecordId]:
    start = start_of(shard_offset)
    if start is None:
        raise invalid(208, "InvalidShardOffset")
    if isinstance(start, RecordId) and start.shard_id != shard_id:
        raise invalid(901, "ConflictShardReaderOffset")
    return start


def _records(batches: Iterable[Any]) -> Iterator[Record]:
    for batch in batches:
        yield from records_of(batch)
