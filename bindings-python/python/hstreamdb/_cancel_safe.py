"""Cancel-safe coroutines that return batches and rows to the caller."""

from typing import Any, List


async def arrive(handle: Any, wanted: Any) -> Any:
    """Returns the handle's next result.

    From Python 3.12 on, a timeout can cancel a task whose future already has a result. This coroutine then returns the
    result to the handle, for the next call.
    """
    future = handle._pull(wanted)
    try:
        value = await future
    except BaseException as reason:
        # The future failed, or the caller was cancelled or closed.
        if not future.cancel() and not future.cancelled():
            error = future.exception()
            if error is None:
                handle._put_back(future.result())
            elif error is not reason:
                handle._put_back(error)
        raise
    # There is no await after this point, so the caller receives the value.
    handle._took(value)
    return value


# The name in Python's warning about a coroutine that was never awaited.
arrive.__qualname__ = "next_batch"


async def next_record(records: Any) -> Any:
    """Returns the next record of a reader, which buffers the rest of its batch."""
    record, has_more = records._next(), True
    while record is None and has_more:
        has_more = await records._fill()
        record = records._next()
    if record is None:
        raise StopAsyncIteration
    return record


async def _wait_for_rows(rows: Any, iterating: bool) -> Any:
    """Returns the next batch of rows. Issues the warnings that precede it, at the line of the application."""
    batch = await arrive(rows, iterating)
    while batch == []:
        rows._warn(3)
        batch = await arrive(rows, iterating)
    return batch


async def next_row(rows: Any) -> Any:
    """Returns the next row of a query. Rows arrive in batches, so most calls do not wait."""
    row = rows._next()
    while row is None:
        rows._keep(await _wait_for_rows(rows, True))
        row = rows._next()
    return rows._value(row)


async def next_rows(rows: Any) -> Any:
    """Returns the rest of the current batch of rows, or the next batch."""
    batch = rows._rest() or await _wait_for_rows(rows, False)
    return batch and rows._values(batch)


async def all_rows(rows: Any) -> Any:
    """Returns the remaining rows of a finite result."""
    try:
        await rows.open()
        rows._check_finite()
        result: List[Any] = []
        while True:
            batch = rows._rest() or await _wait_for_rows(rows, False)
            if batch is None:
                return result
            result += rows._values(batch)
    except BaseException:
        rows._abandon()
        raise


next_record.__qualname__ = next_row.__qualname__ = "__anext__"
next_rows.__qualname__ = "next_batch"
all_rows.__qualname__ = "all"
