"""Ends the `async with` block of a producer."""

import asyncio
from typing import Awaitable, Callable

#: The iterations of the event loop that a result needs to reach its task, also through a task and `wait_for`.
_DELIVERY_ITERATIONS = 4


async def leave(closing: Awaitable[None], report_unseen: Callable[[], None]) -> None:
    await closing
    # Other tasks may be awaiting appends that failed during the close. They see these failures first.
    for _ in range(_DELIVERY_ITERATIONS):
        await asyncio.sleep(0)
    report_unseen()
