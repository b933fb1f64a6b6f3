"""The time limits of the tests, and polling."""

import asyncio
import time
from typing import Callable

#: The only upper bound on time. A wait that reaches it has hung.
HANG_SECONDS = 120
#: For a timer that must not fire in a test.
LONG_MS = 3_600_000
POLL_SECONDS = 0.005


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + HANG_SECONDS
    while not condition():
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(POLL_SECONDS)


async def until(condition: Callable[[], object]) -> None:
    """Polls on the event loop. The deadline is that of the test's coroutine."""
    while not condition():
        await asyncio.sleep(POLL_SECONDS)
