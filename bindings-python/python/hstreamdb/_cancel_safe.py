"""The last step of a batch on its way to the caller."""

from typing import Any


async def arrive(handle: Any, wanted: Any) -> Any:
    """What the handle receives next.

    From Python 3.12 on, a timeout may reach a task whose future has its result already; that result would be lost with
    the future. Here it goes back to the handle, for the next call.
    """
    future = handle._pull(wanted)
    try:
        value = await future
    except BaseException as reason:
        # Either the future failed, which is for the caller, or the caller was cancelled, or left for good.
        if not future.cancel() and not future.cancelled():
            error = future.exception()
            if error is None:
                handle._put_back(future.result())
            elif error is not reason:
                handle._put_back(error)
        raise
    # Nothing is awaited from here on: the caller has it.
    handle._took(value)
    return value


# The name in Python's warning about a coroutine that was never awaited.
arrive.__qualname__ = "next_batch"


async def next_row(rows: Any) -> Any:
    """The next row of a push query. Rows arrive in batches, so most are there."""
    row = rows._next()
    while row is None:
        rows._keep(await arrive(rows, True))
        row = rows._next()
    return row


async def next_rows(rows: Any) -> Any:
    """What is left of a batch of rows, or the next one."""
    return rows._rest() or await arrive(rows, False)


next_row.__qualname__ = "__anext__"
next_rows.__qualname__ = "next_batch"
