"""Stops consumers on a signal, and makes the signal take effect before the handler failures that it causes."""

import logging
import os
import signal
import threading
from types import FrameType
from typing import Any, Callable, Dict, List, Optional, Tuple

from ._native import ClosedError

logger = logging.getLogger("hstreamdb")

#: The consumers that the next signal stops, with their timeouts.
_consumers: List[Tuple[Any, Optional[float]]] = []
#: The handlers that were replaced, by signal number.
_previous: Dict[int, Any] = {}
#: The longest wait of a handler's thread for the thread of its run, in seconds.
_BARRIER_TIMEOUT = 5.0


class SignalBarrier:
    """Lets a handler's thread wait until the main thread, which runs the consumer, has handled pending signals.

    A signal to the process group also ends the handler's child processes. Python runs signal handlers only in the main
    thread, so the handler could otherwise fail before the consumer knows of the shutdown.
    """

    def __init__(self, wake: Callable[[], None]) -> None:
        self._wake = wake
        self._waiting: List[threading.Event] = []
        self._is_open = threading.current_thread() is not threading.main_thread()

    def wait(self) -> None:
        released = threading.Event()
        if not self._is_open:
            self._waiting.append(released)
            self._wake()
        if not self._is_open:
            released.wait(_BARRIER_TIMEOUT)

    def release(self) -> None:
        """Releases the oldest waiting thread. The interpreter has run the signal handlers before this call."""
        self._waiting.pop(0).set()

    def close(self) -> None:
        self._is_open = True
        while self._waiting:
            self.release()


def watch(consumer: Any, timeout: Optional[float]) -> None:
    if threading.current_thread() is not threading.main_thread():
        logger.warning(
            'stop_on_signal has no effect outside the main thread; call stop() to end the consumer of "%s"',
            consumer.subscription,
        )
        return
    for number in (signal.SIGTERM, signal.SIGINT):
        current = signal.getsignal(number)
        # A shell starts its background jobs with SIGINT ignored.
        if current is not _on_signal and not (number == signal.SIGINT and current is signal.SIG_IGN):
            signal.signal(number, _on_signal)
            _previous[number] = signal.SIG_DFL if current is None else current
    _consumers[:] = [each for each in _consumers if _is_running(each[0]) and each[0] is not consumer]
    _consumers.append((consumer, timeout))


def _is_running(consumer: Any) -> bool:
    try:
        return bool(consumer.state != "closed")
    except ClosedError:
        # This process is a forked child, or is exiting.
        return False


def _on_signal(number: int, frame: Optional[FrameType]) -> None:
    previous = _previous.get(number)
    # A second signal has its usual effect.
    for each, handler in _previous.items():
        if signal.getsignal(each) is _on_signal:
            signal.signal(each, handler)
    _previous.clear()
    running = [each for each in _consumers if _is_running(each[0])]
    _consumers.clear()
    for consumer, timeout in running:
        consumer._drain(timeout)
    if callable(previous):
        if not running or not _interrupts(previous):
            previous(number, frame)
    elif not running and previous is signal.SIG_DFL and signal.getsignal(number) is signal.SIG_DFL:
        os.kill(os.getpid(), number)


def _interrupts(handler: Any) -> bool:
    """Whether this is the SIGINT handler of Python or of `asyncio.run`, which would interrupt running handlers."""
    function = getattr(handler, "func", handler)
    return handler is signal.default_int_handler or getattr(function, "__module__", None) == "asyncio.runners"
