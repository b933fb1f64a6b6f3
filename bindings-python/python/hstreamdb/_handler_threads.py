"""Runs handlers in the calling thread or in a pool. A thread makes the consecutive calls of one worker."""

import concurrent.futures
import contextvars
from typing import Any, Dict

from ._handling import Handling
from ._signals import SignalBarrier


def run_in_calling_thread(run: Any, handling: Handling) -> None:
    try:
        for message in iter(run.next, None):
            # After a timeout, `finish` has already expired the call.
            call = None if message == "timeout" else message.admit()
            while call is not None:
                handling.handle_now(call)
                call = call.finish()
    finally:
        run.cancel()


def run_in_threads(run: Any, handling: Handling, concurrency: int) -> None:
    signals = SignalBarrier(run.wake)
    threads = _HandlerThreads(handling, signals, concurrency)
    try:
        for message in iter(run.next, None):
            if message == "wake":
                signals.release()
            elif message == "timeout":
                threads.replace_overdue()
            else:
                threads.start(message)
    finally:
        run.cancel()
        signals.close()
        threads.close()


class _CallSeries:
    """The calls that a worker makes until it has to wait."""

    def __init__(self, call: Any) -> None:
        #: The current call.
        self.call = call

    def serve(self, handling: Handling, signals: SignalBarrier) -> None:
        self.call = self.call.admit()
        while self.call is not None:
            try:
                handling.handle_now(self.call, signals)
            except BaseException:
                # The call has failed with this exception, which stops the consumer.
                pass
            self.call = self.call.finish()


class _HandlerThreads:
    """The threads of one run."""

    def __init__(self, handling: Handling, signals: SignalBarrier, concurrency: int) -> None:
        self._handling = handling
        self._signals = signals
        self._concurrency = concurrency
        self._pool = self._new_pool()
        self._series: "Dict[concurrent.futures.Future[None], _CallSeries]" = {}

    def start(self, call: Any) -> None:
        series = _CallSeries(call)
        future = self._pool.submit(contextvars.copy_context().run, series.serve, self._handling, self._signals)
        self._series[future] = series
        future.add_done_callback(self._forget)

    def replace_overdue(self) -> None:
        for future, series in self._series.copy().items():
            call = series.call
            expired = None if call is None else call.expire()
            if expired is not None:
                self._forget(future)
                self._handling.abandon(call, future)
                # The thread may never return to its pool.
                self._pool.shutdown(wait=False)
                self._pool = self._new_pool()
                self.start(expired)

    def close(self) -> None:
        """Waits for all handlers that were not abandoned."""
        self._pool.shutdown()
        concurrent.futures.wait(self._series.copy())

    def _new_pool(self) -> concurrent.futures.ThreadPoolExecutor:
        return concurrent.futures.ThreadPoolExecutor(self._concurrency, thread_name_prefix="hstreamdb-handler")

    def _forget(self, future: "concurrent.futures.Future[None]") -> None:
        self._series.pop(future, None)
