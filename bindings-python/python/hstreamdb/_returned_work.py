"""Waits for the work that a handler returns: receipts, futures and awaitables, also nested or in collections."""

import asyncio
import concurrent.futures
import contextlib
import functools
import inspect
import logging
import time
from collections import deque
from collections.abc import ItemsView, KeysView, ValuesView
from types import CoroutineType
from typing import Any, Dict, Iterator, List, Optional

from ._handler_checks import check_result
from ._native import Receipt
from .record_id import RecordId

#: The levels of collections that are searched for work.
_MAX_DEPTH = 2
#: The interval in which a waiting thread checks for a cancellation, in seconds.
_CHECK_INTERVAL = 0.1
#: How long a thread still waits after its call was asked to give up, in seconds. A stop waits as long by default.
_MAX_CANCELLED_WAIT = 30.0
#: A serial run gets advice after this many waits.
_WAITS_BEFORE_ADVICE = 1000
_DATA = frozenset([type(None), bool, int, float, str, bytes, RecordId])
_COLLECTIONS = (list, tuple, set, frozenset, deque, KeysView, ValuesView, ItemsView)


class ReturnedWork:
    """Serves one run. `is_serial` is whether it takes single records with the default concurrency.

    A call waits for all its work before it raises the first failure, so that a retry does not overlap with it.
    """

    def __init__(self, subscription: str, is_serial: bool) -> None:
        self._subscription = subscription
        self._is_serial = is_serial
        self._waits = 0

    async def finish(self, result: Any, call: Any) -> None:
        if type(result) in _DATA or _defer(result, call, False):
            return
        results, failures = [result], []
        for work in _work_in(results, False):
            try:
                if inspect.isawaitable(work):
                    results.append(await work)
                else:
                    self._begin_wait(work)
                    await _until_done(work)
                    results.append(_result_of(work))
            except asyncio.CancelledError:
                # It is an `Exception` in Python 3.7.
                raise
            except Exception as error:
                failures.append(error)
        if failures:
            raise failures[0]

    def finish_now(self, result: Any, call: Any) -> None:
        if type(result) in _DATA or _defer(result, call, True):
            return
        results, failures = [result], []
        deadline: Optional[float] = None
        for work in _work_in(results, True):
            self._begin_wait(work)
            while not _wait_briefly(work):
                if deadline is None and call.context.is_cancelled:
                    deadline = time.monotonic() + _MAX_CANCELLED_WAIT
                if deadline is not None and time.monotonic() >= deadline:
                    raise TimeoutError("the handler was cancelled, and the work that it returned may still be running")
            try:
                results.append(_result_of(work))
            except Exception as error:
                failures.append(error)
        if failures:
            raise failures[0]

    def _begin_wait(self, work: Any) -> None:
        if isinstance(work, Receipt) and not work.done():
            # The records that would fill its batch may be waiting for this call.
            work._end_linger()
        self._waits += 1
        if self._is_serial and self._waits == _WAITS_BEFORE_ADVICE:
            logging.getLogger("hstreamdb.handler").warning(
                'the handler of subscription "%s" returns a future, so each record waits for the work of '
                "the previous one; for more throughput, use run() and return a list of them, or set concurrency",
                self._subscription,
            )


def _defer(result: Any, call: Any, blocking: bool) -> bool:
    """Leaves the wait to the core if the result has no other work than receipts, and returns whether it has none."""
    receipts = []
    for work in [result] if type(result) is Receipt else _work_in([result], blocking):
        if type(work) is not Receipt:
            return False
        receipts.append(work)
    if receipts:
        call.defer(receipts)
    return True


def has_work(result: Any) -> bool:
    """Whether a call on the event loop has to wait for this result of its handler."""
    return any(True for _ in _work_in([result], False))


def _work_in(results: List[Any], blocking: bool) -> Iterator[Any]:
    """Yields the work in the results, to which the caller adds. An awaitable can be its own result."""
    seen: Dict[int, Any] = {}
    while results:
        result = results.pop()
        if not _is_thread_work(result):
            check_result("a handler", result, blocking)
        for part in _parts(result, _MAX_DEPTH):
            if id(part) in seen:
                continue
            if _is_thread_work(part):
                yield seen.setdefault(id(part), part)
            elif inspect.isawaitable(part) and not (isinstance(part, CoroutineType) and part.cr_frame is None):
                yield seen.setdefault(id(part), check_result("a handler", part, blocking))


def _parts(value: Any, depth: int) -> Iterator[Any]:
    if not isinstance(value, (dict, *_COLLECTIONS)):
        yield value
    elif depth > 0:
        for part in [*value, *value.values()] if isinstance(value, dict) else list(value):
            if type(part) not in _DATA:
                yield from _parts(part, depth - 1)


def _is_thread_work(value: Any) -> bool:
    cls: type = type(value)
    return _is_future_class(cls) or _is_pool_result_class(cls)


@functools.lru_cache(maxsize=256)
def _is_future_class(cls: type) -> bool:
    """`Receipt`, `concurrent.futures.Future` and the classes that imitate it, except for asyncio's."""
    has_methods = all(callable(getattr(cls, name, None)) for name in ("done", "result", "exception"))
    return has_methods and not hasattr(cls, "_asyncio_future_blocking")


@functools.lru_cache(maxsize=256)
def _is_pool_result_class(cls: type) -> bool:
    return any((base.__module__, base.__name__) == ("multiprocessing.pool", "ApplyResult") for base in cls.__mro__)


def _wait_briefly(work: Any) -> bool:
    """Returns whether the work is done."""
    if not hasattr(work, "done"):
        work.wait(_CHECK_INTERVAL)
        return bool(work.ready())
    if not work.done():
        # Each library has its own exception for a timeout.
        with contextlib.suppress(Exception):
            work.exception(_CHECK_INTERVAL)
    return bool(work.done())


async def _until_done(work: Any) -> None:
    loop, done = asyncio.get_running_loop(), asyncio.Event()

    def wake(_: object) -> None:
        # The loop may be closed by now.
        with contextlib.suppress(RuntimeError):
            loop.call_soon_threadsafe(done.set)

    if isinstance(work, concurrent.futures.Future):
        work.add_done_callback(wake)
        await done.wait()
    elif not (hasattr(work, "done") and work.done()):
        while not await loop.run_in_executor(None, _wait_briefly, work):
            pass


def _result_of(work: Any) -> Any:
    return work.result() if hasattr(work, "done") else work.get()
