"""The buffered producer of the upstream API, which appends to any stream and reports batches to callbacks."""

import abc
import asyncio
import logging
import sys
from datetime import timedelta
from itertools import repeat
from typing import Any, Awaitable, Callable, Dict, List, Optional, Sequence, Set, Tuple, Union

from .._native import Client, HRecord
from .._native import Producer as NewProducer
from ..errors import ClosedError, HStreamError
from ..record_id import RecordId
from ..reports import BatchReport
from ..utils import JSON, encode_payload
from .errors import as_published, published

__all__ = ["AppendPayload", "BufferedProducer", "PayloadTooBig", "PayloadsFull"]

logger = logging.getLogger(__name__)

#: Maximum number of consecutive records passed to the core in one call.
_CHUNK = 500
#: Ten years in milliseconds, which disables a time limit.
_NEVER = 10 * 365 * 86_400_000
#: The servers' limit for the encoded size of a batch, in bytes.
_LARGEST_BATCH = 1_048_576
#: Attempts per batch if the program asks for no retries. Together they take about two seconds.
QUICK_TRIES = 5


class PayloadsFull(Exception):
    """Never raised: `append` waits while the buffer is full."""


class PayloadTooBig(Exception):
    """Raised for a payload that is larger than `size_trigger`."""


class AppendPayload:
    """A payload and its key, as passed to callbacks."""

    __slots__ = ("payload", "key", "record_id", "_sent")

    def __init__(self, payload: Union[bytes, str, Dict[Any, Any]], key: Optional[str] = None) -> None:
        #: The payload as it was appended.
        self.payload = payload
        self.key = key
        #: The id of the stored record; None until it is stored.
        self.record_id: Optional[RecordId] = None
        self._sent = payload if type(payload) is bytes else _encoded(payload)

    def __len__(self) -> int:
        """Returns the encoded size in bytes, before compression."""
        return len(self._sent)


def _encoded(payload: Any) -> Union[bytes, HRecord]:
    if isinstance(payload, dict):
        return HRecord(payload)
    encoded, kind = encode_payload(payload)
    return HRecord(encoded) if kind == JSON else encoded


class _Chunk:
    """Records passed to the core in one call. Stored as columns, because an object per record is too slow."""

    __slots__ = ("payloads", "keys", "others", "size", "left")

    def __init__(self) -> None:
        #: The encoded payloads.
        self.payloads: List[Union[bytes, HRecord]] = []
        self.keys: List[Optional[str]] = []
        #: The original payloads that were not bytes, by index.
        self.others: Dict[int, Any] = {}
        #: Total payload size in bytes.
        self.size = 0
        #: Number of records that the core has not reported yet.
        self.left = 0

    def records(self, start: int, end: int, ids: Optional[Sequence[RecordId]]) -> List[AppendPayload]:
        """Builds the `AppendPayload` objects of a range of records, for a callback."""
        made = []
        new = AppendPayload.__new__
        columns: Any = zip(self.payloads[start:end], self.keys[start:end], ids or repeat(None))
        for sent, key, record_id in columns:
            record = new(AppendPayload)
            record.payload = record._sent = sent
            record.key = key
            record.record_id = record_id
            made.append(record)
        if self.others:
            for index in range(start, end):
                if index in self.others:
                    made[index - start].payload = self.others[index]
        return made


class BufferedProducer:
    """Batches records and appends them to any stream. Created by `HStreamDBClient.new_producer`."""

    StreamKeyId = int
    GroupKeyTy = Tuple[str, int]

    class AppendCallback(abc.ABC):
        """Receives the outcome of every batch, on the event loop."""

        @abc.abstractmethod
        def on_success(self, stream_name: str, payloads: List[AppendPayload], stream_keyid: int) -> Any:
            """Called with stored payloads, in order, each with its `record_id`. `stream_keyid` is the shard id."""

        @abc.abstractmethod
        def on_fail(self, stream_name: str, payloads: List[AppendPayload], stream_keyid: int, e: Exception) -> Any:
            """Called with payloads that failed. `e.may_have_been_applied` is true if they may be stored anyway."""

    def __init__(
        self,
        connected: Callable[[], Awaitable[Client]],
        append_callback: Optional[AppendCallback] = None,
        size_trigger: int = 0,
        time_trigger: Union[float, timedelta] = 0,
        workers: int = 1,
        retry_count: int = 0,
        retry_max_delay: Union[float, timedelta] = 60,
        compresstype: Optional[str] = None,
        compresslevel: int = 9,
    ) -> None:
        if workers < 1:
            raise ValueError("workers must be at least 1, not %r" % (workers,))
        if workers > 1:
            logger.warning("workers has no effect: the producer sends the batches of all shards concurrently")
        time_trigger, retry_max_delay = _seconds(time_trigger), _seconds(retry_max_delay)
        self._connected = connected
        self._callback = append_callback
        self._largest = size_trigger if size_trigger > 0 else sys.maxsize
        self._options = _options(size_trigger, time_trigger, retry_count, retry_max_delay, compresstype, compresslevel)
        self._writers: Dict[str, _StreamWriter] = {}
        self._opening: Dict[str, "asyncio.Future[_StreamWriter]"] = {}
        self._closing: Optional["asyncio.Future[Any]"] = None
        self._closed = asyncio.Event()
        self._failure: Optional[Exception] = None

    async def append(
        self, stream_name: str, payload: Union[bytes, str, Dict[Any, Any]], key: Optional[str] = None
    ) -> None:
        """Adds a record to the next batch of its shard. Waits while the buffer is full.

        Raises `PayloadTooBig` if the payload is larger than `size_trigger`.
        """
        writer = self._writers.get(stream_name)
        if writer is None or self._closing is not None:
            writer = await self._open(stream_name)
        sent = payload if type(payload) is bytes else _encoded(payload)
        size = len(sent)
        if size > self._largest:
            raise PayloadTooBig("the payload has %d bytes, size_trigger is %d" % (size, self._largest))
        if key is not None and not isinstance(key, str):
            raise TypeError("key is a str or None, not %r" % (key,))
        chunk = writer.chunk
        payloads = chunk.payloads
        if sent is not payload:
            chunk.others[len(payloads)] = payload
        payloads.append(sent)
        chunk.keys.append(key)
        chunk.size += size
        count = len(payloads)
        if count >= _CHUNK or chunk.size >= _LARGEST_BATCH:
            writer.hand_over()
            await writer.accepted()
            return
        if count == 1:
            writer.hand_over_soon()
        # Back-pressure: wait until the previous chunk is accepted. This record is already queued behind it.
        if writer.is_full():
            await writer.accepted()

    @published
    async def flush(self, stream_name: str, shard_id: int) -> None:
        """Sends the buffered records of a shard, after earlier flushes.

        Raises `ValueError` if nothing was appended to the stream.
        """
        await self._lane(stream_name).flush(lambda producer: producer.flush_shard(shard_id))

    @published
    async def flush_by_key(self, stream_name: str, key: Optional[str] = None) -> None:
        """Sends the buffered records of the key's shard, after earlier flushes.

        Raises `ValueError` if nothing was appended to the stream.
        """
        await self._lane(stream_name).flush(lambda producer: producer.flush_key(key or ""))

    @published
    async def flushall(self) -> None:
        """Sends all buffered records."""
        for writer in list(self._writers.values()):
            await writer.flush(lambda producer: producer.flush())

    async def close(self) -> None:
        """Stops accepting records and sends the buffered ones. Use `wait` to wait for the outcome."""
        if self._closing is None:
            self._closing = asyncio.ensure_future(self._close())
            self._closed.set()
            # Lets the close task start, so that the records are submitted when this returns.
            await asyncio.sleep(0)

    async def wait(self) -> None:
        """Waits until `close` has been called and every record is stored or reported as failed.

        Without a callback, it raises the first failure.
        """
        await self._closed.wait()
        if self._closing is not None:
            await asyncio.shield(self._closing)
        if self._failure is not None and self._callback is None:
            raise self._failure

    async def wait_and_close(self) -> None:
        """Calls `close`, then `wait`."""
        await self.close()
        await self.wait()

    async def _close(self) -> None:
        if self._opening:
            # The appends that wait for these producers fail, but the producers still have to be closed.
            await asyncio.wait(list(self._opening.values()))
        writers = list(self._writers.values())
        for writer in writers:
            writer.hand_over()
        await asyncio.gather(*[writer.close() for writer in writers])

    def _lane(self, stream_name: str) -> "_StreamWriter":
        writer = self._writers.get(stream_name)
        if writer is None:
            raise ValueError("nothing was appended to the stream %r" % stream_name)
        return writer

    @published
    async def _open(self, stream_name: str) -> "_StreamWriter":
        """Opens the producer of a stream. Concurrent callers share one attempt."""
        if self._closing is not None:
            raise ClosedError("the producer was closed")
        opening = self._opening.get(stream_name)
        if opening is None:
            opening = asyncio.ensure_future(self._opened(stream_name))
            self._opening[stream_name] = opening
            opening.add_done_callback(lambda _: self._opening.pop(stream_name, None))
        writer = await asyncio.shield(opening)
        if self._closing is not None:
            raise ClosedError("the producer was closed")
        return writer

    async def _opened(self, stream_name: str) -> "_StreamWriter":
        client = await self._connected()
        writer = _StreamWriter(stream_name, self._notify)
        writer.producer = await client.producer(stream_name, on_batch=writer.on_batch, **self._options)
        self._writers[stream_name] = writer
        return writer

    def _notify(
        self, stream_name: str, payloads: List[AppendPayload], shard_id: int, error: Optional[Exception]
    ) -> None:
        callback = self._callback
        if callback is None:
            if error is not None and self._failure is None:
                self._failure = error
                logger.error("%d records of stream %r failed: %s", len(payloads), stream_name, error)
        elif error is None:
            callback.on_success(stream_name, payloads, shard_id)
        else:
            callback.on_fail(stream_name, payloads, shard_id, error)


class _StreamWriter:
    """The records of one stream that are not yet submitted to the core or not yet reported by it."""

    producer: NewProducer

    def __init__(
        self,
        stream: str,
        notify: Callable[[str, List[AppendPayload], int, Optional[Exception]], None],
    ) -> None:
        self._stream = stream
        self._notify = notify
        #: Records not yet submitted.
        self.chunk = _Chunk()
        self._scheduled = False
        self._accepted: Optional["asyncio.Future[None]"] = None
        self._flushing: Optional["asyncio.Future[None]"] = None
        self._tag = 0
        #: Chunks with unreported records, by tag.
        self._open: Dict[int, _Chunk] = {}

    def hand_over_soon(self) -> None:
        """Schedules `hand_over`, so that the running task can append more records first."""
        if not self._scheduled:
            self._scheduled = True
            asyncio.get_event_loop().call_soon(self._soon)

    def _soon(self) -> None:
        self._scheduled = False
        self.hand_over()

    def hand_over(self) -> None:
        """Submits the current chunk to the core."""
        chunk = self.chunk
        chunk.left = len(chunk.payloads)
        if not chunk.left:
            return
        self.chunk = _Chunk()
        self._tag += 1
        tag = self._tag
        self._open[tag] = chunk
        keys = chunk.keys if any(chunk.keys) else None
        try:
            # A record that does not fit its declared columns must not fail the others.
            if chunk.left > 1 and chunk.others and not self.producer._merges_calls():
                self._one_by_one(tag)
                return
            posted = self.producer._post(chunk.payloads, keys, tag=tag)
        except HStreamError as error:
            self._refuse(tag, error)
            return
        except ValueError as error:
            # For example a key that is not valid UTF-8. It must not fail the other records.
            if chunk.left == 1:
                self._refuse(tag, error)
            else:
                self._one_by_one(tag)
            return
        self._accepted = posted
        self._accepted.add_done_callback(lambda done: self._posted(tag, done))

    def _one_by_one(self, tag: int) -> None:
        chunk = self._open.pop(tag)
        for index, (sent, key) in enumerate(zip(chunk.payloads, chunk.keys)):
            self.chunk.payloads.append(sent)
            self.chunk.keys.append(key)
            if index in chunk.others:
                self.chunk.others[0] = chunk.others[index]
            self.hand_over()

    def _posted(self, tag: int, done: "asyncio.Future[None]") -> None:
        if not done.cancelled():
            error = done.exception()
            if isinstance(error, HStreamError):
                self._refuse(tag, error)

    def _refuse(self, tag: int, error: Exception) -> None:
        chunk = self._open.pop(tag, None)
        if chunk is not None:
            reported = as_published(error) if isinstance(error, HStreamError) else error
            self._notify(self._stream, chunk.records(0, len(chunk.payloads), None), 0, reported)

    def is_full(self) -> bool:
        """Returns whether the last submitted chunk is still waiting for buffer space."""
        return self._accepted is not None and not self._accepted.done()

    async def accepted(self) -> None:
        """Waits until the core accepts the last submitted chunk."""
        accepted = self._accepted
        if accepted is None or accepted.done():
            # Yield anyway, so that the event loop can deliver the reports of earlier batches.
            await asyncio.sleep(0)
        else:
            # Cancelling this caller must not withdraw the records of other callers.
            await asyncio.wait([accepted])

    def on_batch(self, report: BatchReport) -> None:
        """Maps a batch report back to its payloads and calls the callback."""
        payloads: List[AppendPayload] = []
        ids, at = report.ids, 0
        for tag, start, end in report.parts:
            count = end - start
            chunk = self._open.get(tag)
            if chunk is not None:
                payloads += chunk.records(start, end, ids and ids[at : at + count])
                chunk.left -= count
                if chunk.left <= 0:
                    del self._open[tag]
            at += count
        error = report.error
        self._notify(self._stream, payloads, report.shard_id, None if error is None else as_published(error))

    async def flush(self, flush: Callable[[NewProducer], Awaitable[None]]) -> None:
        """Submits the current chunk and starts a flush after the previous one. Failures go to the callback."""
        self.hand_over()
        before = self._flushing
        if before is not None and not before.done():
            await asyncio.wait([before])
        flushing = asyncio.ensure_future(flush(self.producer))
        flushing.add_done_callback(lambda done: done.cancelled() or done.exception())
        self._flushing = flushing

    async def close(self) -> None:
        """Waits until every record is stored or reported as failed."""
        waiting: Set["asyncio.Future[None]"] = {
            future for future in (self._accepted, self._flushing) if future and not future.done()
        }
        if waiting:
            await asyncio.wait(waiting)
        await self.producer.close(timeout=None)


def _seconds(span: Union[float, timedelta]) -> float:
    return span.total_seconds() if isinstance(span, timedelta) else span


def _options(
    size_trigger: int,
    time_trigger: float,
    retry_count: int,
    retry_max_delay: float,
    compresstype: Optional[str],
    compresslevel: int,
) -> Dict[str, Any]:
    """Translates the arguments of the upstream API to producer options."""
    options: Dict[str, Any] = {
        "batch_max_records": 2**31 - 1,
        "batch_max_bytes": min(size_trigger, _LARGEST_BATCH) if size_trigger > 0 else _LARGEST_BATCH,
        "batch_max_age_ms": max(1, round(time_trigger * 1000)) if time_trigger > 0 else _NEVER,
        # This timeout starts with the batch, which can stay open indefinitely. The attempt count is the limit instead.
        "delivery_timeout_ms": _NEVER,
        "retry_max_attempts": QUICK_TRIES,
    }
    options.update(compression_of(compresstype, compresslevel))
    if retry_count:
        options["retry_max_attempts"] = min(retry_count + 1, 1000) if retry_count > 0 else None
        options["retry_max_ms"] = round(retry_max_delay * 1000) if retry_max_delay >= 0 else None
        options["retry_base_ms"] = 1000 if retry_max_delay < 0 else min(1000, round(retry_max_delay * 1000))
    return options


def compression_of(compresstype: Optional[str], compresslevel: int) -> Dict[str, Any]:
    """Returns the compression options. Raises `KeyError` for a codec that upstream readers do not support."""
    if not compresstype:
        return {}
    if compresstype != "gzip":
        raise KeyError("compresstype is None or 'gzip', not %r" % (compresstype,))
    return {"compression": "gzip", "compression_level": compresslevel}
