"""Iterators over the single records of a consumer."""

from collections import deque
from contextlib import closing, suppress
from typing import Any, AsyncIterator, Generator, Iterator

from .errors import ClosedError


def _records_of(consumer: Any, batch: Any) -> Generator[Any, None, None]:
    """Yields the records of a batch until the consumer stops, and returns the others to the server."""
    unseen = deque(batch)
    with suppress(ClosedError):
        try:
            while unseen and consumer.state not in ("stopping", "closed"):
                yield unseen.popleft()
        finally:
            if unseen:
                consumer._return_unseen([record.id for record in unseen])


def blocking(consumer: Any) -> Iterator[Any]:
    for batch in consumer:
        yield from _records_of(consumer, batch)


async def asynchronous(consumer: Any) -> AsyncIterator[Any]:
    async for batch in consumer:
        with closing(_records_of(consumer, batch)) as records:
            for record in records:
                yield record
