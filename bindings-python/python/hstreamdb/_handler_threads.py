"""Runs handlers in the calling thread or in a pool. A thread makes the consecutive calls of one worker."""

import inspect
import queue
import threading
from contextvars import copy_context
from typing import Any, Optional, Set

from ._handling import Handling, logger
from ._signals import SignalBarrier

#: The interval in which the end of a run checks whether its last handlers have become overdue, in seconds.
_CHECK_INTERVAL = 0.1


def run_in_calling_thread(run: Any, handling: Handling) -> None:
    handle = handling.handle_now
    try:
        for messages in iter(run.next, None):
            for message in messages:
                # After a timeout, `finish` has already returned the call that reports it.
                call = None if message == "timeout" else message.begin()
                while call is not None:
                    copy_context().run(handle, call)
                    call = call.finish()
    finally:
        run.close()


def run_in_threads(run: Any, handling: Handling, concurrency: int) -> None:
    # gevent's monkey patching replaces this function.
    are_greenlets = not inspect.isbuiltin(threading.get_ident)
    signals = SignalBarrier(run.wake)
    threads = _HandlerThreads(handling, signals, concurrency, are_greenlets)
    run.count_greenlet_runs(are_greenlets)
    try:
        for messages in iter(run.next, None):
            if "timeout" in messages:
                threads.replace_overdue()
            for message in messages:
                if message == "wake":
                    signals.release()
                elif message != "timeout":
                    threads.start(message)
    finally:
        try:
            run.end()
            signals.close()
            threads.close()
        finally:
            run.close()
            run.count_greenlet_runs(-are_greenlets)


class _CallSeries:
    """The calls that a worker makes until it has to wait."""

    def __init__(self, call: Any) -> None:
        #: The current call.
        self.call = call
        self.has_thread = False

    @property
    def is_overdue(self) -> bool:
        call = self.call
        return call is not None and call.is_overdue

    def serve(self, handling: Handling, signals: Optional[SignalBarrier]) -> None:
        self.has_thread = True
        self.call = self.call.begin()
        while self.call is not None:
            try:
                copy_context().run(handling.handle_now, self.call, signals)
            except BaseException:
                # The call has failed with this exception, which stops the consumer.
                pass
            self.call = self.call.finish()


class _HandlerThreads:
    """The threads of one run. They are daemons if the thread of the run is one.

    A `ThreadPoolExecutor` would refuse work once the main thread has returned, and delay the `atexit` functions.
    """

    def __init__(self, handling: Handling, signals: SignalBarrier, concurrency: int, are_greenlets: bool) -> None:
        self._handling = handling
        self._signals = signals
        self._concurrency = concurrency
        #: The series that wait for a thread, at most one per worker. `None` ends the threads.
        self._queue: Any = queue.Queue() if are_greenlets else queue.SimpleQueue()
        #: The series that wait or run.
        self._series: Set[_CallSeries] = set()
        self._threads = 0
        self._has_warned = False
        #: Set at the end of each series, once the run is closing.
        self._progress: Optional[threading.Event] = None

    def start(self, call: Any) -> None:
        series = _CallSeries(call)
        self._series.add(series)
        if self._threads >= len(self._series) or self._add_thread():
            self._queue.put(series)
        else:
            self._serve(series, None)

    def replace_overdue(self) -> None:
        for series in self._series.copy():
            call = series.call
            report = None if call is None else call.expire()
            if report is not None:
                self.start(report)

    def close(self) -> None:
        """Waits for the handlers that are not overdue. Call it when no further one can begin."""
        self._queue.put(None)
        self._progress = threading.Event()
        while any(series.has_thread and not series.is_overdue for series in self._series.copy()):
            self._progress.wait(_CHECK_INTERVAL)
            self._progress.clear()

    def _add_thread(self) -> bool:
        """Starts a thread unless the pool is full. Returns whether the pool has a thread that is not overdue."""
        if self._threads >= self._concurrency and self._usable_threads() >= self._concurrency:
            return True
        name = "hstreamdb-handler_%d" % self._threads
        try:
            threading.Thread(target=copy_context().run, args=(self._work,), name=name).start()
        except RuntimeError as error:
            # The system has a limit, and some versions of Python 3.12 start no thread after the main one has returned.
            if not self._has_warned:
                self._has_warned = True
                logger.warning("fewer than %d handlers run at a time: %s", self._concurrency, error)
            return self._usable_threads() > 0
        self._threads += 1
        return True

    def _usable_threads(self) -> int:
        return self._threads - sum(series.is_overdue for series in self._series.copy())

    def _work(self) -> None:
        for series in iter(self._queue.get, None):
            self._serve(series, self._signals)
        self._queue.put(None)

    def _serve(self, series: _CallSeries, signals: Optional[SignalBarrier]) -> None:
        try:
            series.serve(self._handling, signals)
        finally:
            self._series.discard(series)
            if self._progress is not None:
                self._progress.set()
