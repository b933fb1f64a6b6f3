"""The consumer of the upstream API, which calls a function for every batch."""

import asyncio
import logging
from typing import Any, Awaitable, Callable, Iterable, Iterator, List, Optional

from .._native import Client, ReceivedBatch, _published_records
from .._native import Consumer as NewConsumer
from ..errors import ClosedError, CodecError
from ..record_id import RecordId
from ..types import Record, RecordHeader, TimeStamp
from .errors import published

logger = logging.getLogger(__name__)

#: Receives an ack function, a stop function and the records of one batch.
ProcessingFunc = Callable[
    [
        Callable[[Iterable[RecordId]], Awaitable[None]],
        Callable[[], Awaitable[None]],
        Iterator[Record],
    ],
    Awaitable[None],
]


class Consumer:
    """Passes the batches of a subscription to a function, one at a time. See `HStreamDBClient.new_consumer`."""

    ResponseTy = Any

    def __init__(
        self,
        name: str,
        subscription: str,
        connected: Callable[[], Awaitable[Client]],
        processing_func: ProcessingFunc,
    ) -> None:
        self._name = name
        self._subscription = subscription
        self._connected = connected
        self._processing_func = processing_func
        self._consumer: Optional[NewConsumer] = None
        self._processing = False
        self._stopped = False

    # Keeps `isinstance(consumer, hstreamdb.Consumer)` true, although that name now belongs to the new API.
    @property  # type: ignore[misc]
    def __class__(self) -> type:  # pyright: ignore[reportIncompatibleMethodOverride]
        return NewConsumer

    @published
    async def start(self) -> None:
        """Consumes until the processing function calls `stop`. Reconnects automatically.

        Returns once all acks have been sent. Cancellation stops the consumer in the same way. An exception from the
        processing function also stops it and is raised here.
        """
        self._stopped = False
        client = await self._connected()
        # The upstream consumer never changes its name.
        consumer = client.consumer(self._subscription, name=self._name, name_taken="fail")
        try:
            async with consumer:
                self._consumer = consumer
                await self._receive(consumer)
        except asyncio.CancelledError:
            logger.info("the consumer %s of %s was cancelled", self._name, self._subscription)
        finally:
            self._consumer = None

    async def _receive(self, consumer: NewConsumer) -> None:
        while not self._stopped:
            batch = await consumer.next_batch()
            if batch is None:
                return
            try:
                records = records_of(batch)
            except CodecError as error:
                # Another client may be able to decode it.
                logger.error("a batch cannot be decoded, and will be redelivered: %s", error)
                batch.nack()
                continue
            self._processing = True
            try:
                await self._processing_func(self._ack, self._stop, iter(records))
            finally:
                self._processing = False

    async def _ack(self, record_ids: Iterable[RecordId]) -> None:
        consumer = self._consumer
        if consumer is None:
            logger.warning("the consumer %s has ended: these records will be redelivered", self._name)
            return
        try:
            consumer.ack(list(record_ids))
        except ClosedError:
            logger.warning("the consumer %s has ended: these records will be redelivered", self._name)

    async def _stop(self) -> None:
        self._stopped = True
        # While the processing function runs, its later acks must still be sent.
        if self._consumer is not None and not self._processing:
            await self._consumer.stop()


def records_of(batch: ReceivedBatch) -> List[Record]:
    """Returns the records of a batch as named tuples.

    Raises `CodecError` if the batch cannot be decoded.
    """
    milliseconds = batch.publish_time_ms
    time = TimeStamp(milliseconds // 1000, milliseconds % 1000 * 1_000_000)
    return _published_records(batch, Record, RecordHeader, time)
