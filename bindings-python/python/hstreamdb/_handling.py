"""Makes one call of a handler, and reports its failure."""

import asyncio
import contextvars
import inspect
import logging
import threading
from types import CoroutineType
from typing import Any, Callable, Dict, Optional, Set

from ._handler_checks import UnusableHandler, check_result
from ._native import FailedPreconditionError, HandlerContext, ReceivedRecord
from ._returned_work import ReturnedWork
from ._signals import SignalBarrier
from .record_id import RecordId
from .reports import HandlerFailure

Handler = Callable[..., Any]
OnFailure = Optional[Callable[[HandlerFailure], Any]]

logger = logging.getLogger("hstreamdb.handler")
#: The delay of a record that an abandoned handler is still running, in seconds.
_ABANDONED_DELAY = 1.0

#: The handler running in this context. Stopping a consumer or closing a client must not wait for it.
current_handler: "contextvars.ContextVar[Optional[HandlerContext]]" = contextvars.ContextVar(
    "hstreamdb_handler", default=None
)


class Handling:
    """The application's functions for one run."""

    def __init__(
        self, consumer: Any, handler: Handler, on_failure: OnFailure, with_context: bool, is_serial: bool
    ) -> None:
        self._subscription = consumer.subscription
        self._origin = consumer._origin
        self._tracer = consumer._tracer
        self._handler = handler
        self._on_failure = on_failure
        self._with_context = with_context
        self._returned = ReturnedWork(self._subscription, is_serial)
        #: The records of handlers that run on after `max_ack_extension_ms`, by their task or future.
        self._abandoned: Dict[Any, Set[RecordId]] = {}

    def abandon(self, call: Any, future: Any) -> None:
        """Keeps the records of a call from starting again until the task or future of its handler is done."""
        self._abandoned[future] = _ids_of(call.work)
        future.add_done_callback(self._abandoned.pop)

    async def handle(self, call: Any) -> None:
        """Run it in a copy of the context."""
        current_handler.set(call.context)
        try:
            try:
                # A null context manager would cost a tenth of an empty handler's call.
                result = self._call_handler(call) if self._tracer is None else self._await_in_span(call)
                if type(result) is CoroutineType:
                    result = await result
                if result is not None:
                    await self._returned.finish(result)
            except asyncio.CancelledError:
                # It is an `Exception` in Python 3.7.
                raise
            except UnusableHandler as error:
                self._stop(call, "the handler did not run", error)
            except Exception as error:
                self._log(call, "the handler failed", error)
                # If all tasks were cancelled, the error may be the handler's reaction. Let the run notice that first.
                await asyncio.sleep(0)
                action = self._action(call, error)
                call.fail(error, await action if inspect.isawaitable(action) else action)
        except asyncio.CancelledError:
            # `report_cancellation` follows.
            raise
        except Exception as error:
            self._stop(call, "on_failure failed", error)
        except BaseException as error:
            self._exit(call, error)
            raise

    def report_cancellation(self, call: Any, task: "asyncio.Task[Any]") -> None:
        """Fails the call of a cancelled task. If a shutdown has cancelled all tasks, the run has ended by now."""
        try:
            # `handle` has reported any other exception.
            task.exception()
        except asyncio.CancelledError as error:
            if not call.is_interrupted_by(error):
                self._log(call, "the handler was cancelled", error)
            # Only a handler that has awaited something cancelled has failed. Before Python 3.11, a task does not tell.
            has_failed = hasattr(task, "cancelling") and task.cancelling() == 0
            call.fail(error, None if has_failed else "skip")

    def handle_now(self, call: Any, signals: Optional[SignalBarrier] = None) -> None:
        """Makes the call in a copy of the thread's context."""
        contextvars.copy_context().run(self._handle_now, call, signals)

    def _handle_now(self, call: Any, signals: Optional[SignalBarrier]) -> None:
        current_handler.set(call.context)
        try:
            try:
                if self._tracer is None:
                    self._returned.finish_now(self._call_handler(call), call.context)
                else:
                    with self._tracer.process(self._subscription, *self._origin(), call.work):
                        self._returned.finish_now(self._call_handler(call), call.context)
            except UnusableHandler as error:
                self._stop(call, "the handler did not run", error)
            except Exception as error:
                self._log(call, "the handler failed", error)
                if signals is not None:
                    signals.wait()
                call.fail(error, check_result("on_failure", self._action(call, error), True))
        except Exception as error:
            self._stop(call, "on_failure failed", error)
        except BaseException as error:
            self._exit(call, error)
            raise

    async def _await_in_span(self, call: Any) -> None:
        with self._tracer.process(self._subscription, *self._origin(), call.work):
            await self._returned.finish(self._call_handler(call))

    def _call_handler(self, call: Any) -> Any:
        work = call.decoded_work()
        if self._abandoned and any(ids & _ids_of(work) for ids in list(self._abandoned.values())):
            try:
                return work.postpone(_ABANDONED_DELAY)
            except FailedPreconditionError:
                return work.nack(_ABANDONED_DELAY)
        return self._handler(work, call.context) if self._with_context else self._handler(work)

    def _action(self, call: Any, error: Exception) -> Any:
        """Returns the result of `on_failure` for a handler's exception."""
        if call.is_interrupted_by(error) or self._on_failure is None:
            return None
        return self._on_failure(HandlerFailure(call.work, error, call.context.tries))

    def _stop(self, call: Any, event: str, error: Exception) -> None:
        """Stops the consumer because of a mistake in the program. The records stay unacknowledged."""
        self._log(call, event, error)
        call.fail(error, "stop")

    def _exit(self, call: Any, error: BaseException) -> None:
        """Fails a call whose exception ends the program. Ctrl-C, which only the main thread gets, is a shutdown."""
        is_ctrl_c = isinstance(error, KeyboardInterrupt) and threading.current_thread() is threading.main_thread()
        call.is_interrupted_by(error, is_ctrl_c)
        call.fail(error, "stop")

    def _log(self, call: Any, event: str, error: BaseException) -> None:
        work = call.work
        if isinstance(work, ReceivedRecord):
            name = "record %s" % (work.id,)
        else:
            name = "the batch of record %s" % (work.ids[0],) if len(work) else "an empty batch"
        text = '%s on %s of subscription "%s" (attempt %d)'
        logger.error(text, event, name, self._subscription, call.context.tries, exc_info=error)


def _ids_of(work: Any) -> Set[RecordId]:
    return {work.id} if isinstance(work, ReceivedRecord) else set(work.ids)
