"""Makes one call of a handler, and reports its failure."""

import asyncio
import contextvars
import inspect
import logging
import threading
import warnings
from types import CoroutineType
from typing import Any, Callable, Optional

from ._handler_checks import UnusableHandler, check_result
from ._native import ReceivedRecord
from ._returned_work import ReturnedWork, has_work
from ._signals import SignalBarrier
from ._task_cancellation import was_cancelled
from .reports import HandlerFailure

Handler = Callable[..., Any]
OnFailure = Optional[Callable[[HandlerFailure], Any]]

logger = logging.getLogger("hstreamdb.handler")

#: The handler call running in this context. Stopping a consumer or closing a client must not wait for it.
current_call: "contextvars.ContextVar[Any]" = contextvars.ContextVar("hstreamdb_handler", default=None)


class Handling:
    """The application's functions for one run."""

    def __init__(
        self,
        consumer: Any,
        handler: Handler,
        on_failure: OnFailure,
        with_context: bool,
        is_serial: bool,
        concurrency: int,
    ) -> None:
        self._subscription = consumer.subscription
        self._consumer = consumer
        self._origin = consumer._origin
        self._tracer = consumer._tracer
        self._handler = handler
        self._on_failure = on_failure
        self._with_context = with_context
        self._returned = ReturnedWork(self._subscription, is_serial)
        #: Whether the next call on the event loop shows if `concurrency` can apply.
        self._checks_overlap = concurrency > 1
        self._ignored_assertion: Optional[str] = None

    async def handle(self, call: Any) -> None:
        """Run it in a copy of the context."""
        current_call.set(call)
        try:
            try:
                # A null context manager would cost a tenth of an empty handler's call.
                result = self._call_on_loop(call) if self._tracer is None else self._await_in_span(call)
                if type(result) is CoroutineType:
                    result = await result
                if result is not None:
                    await self._returned.finish(result, call)
            except UnusableHandler as error:
                self._stop(call, "the handler did not run", error)
            except (Exception, asyncio.CancelledError) as error:
                # A handler that has only awaited something cancelled has failed like any other.
                if isinstance(error, asyncio.CancelledError) and was_cancelled(asyncio.current_task()):
                    raise
                self._log_failure(call, error)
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
            action = "nack" if was_cancelled(task) else None
            if not call.is_interrupted_by(error):
                self._log(call, "the handler was cancelled", error, call.next_step(error, action))
            call.fail(error, action)

    def end(self) -> None:
        """Follows a run that raises nothing. Test runners show the warnings of a passed test, but not its log."""
        if self._ignored_assertion is not None:
            text = (
                "a handler's assertion failed while its consumer was stopping, so the run does not raise it; in a "
                "test, pass until_caught_up=True instead of calling stop(): %s" % self._ignored_assertion
            )
            warnings.warn(text, RuntimeWarning, stacklevel=1)

    def handle_now(self, call: Any, signals: Optional[SignalBarrier] = None) -> None:
        """Run it in a copy of the context."""
        current_call.set(call)
        try:
            try:
                if self._tracer is None:
                    result = self._call_handler(call)
                    if result is not None:
                        self._returned.finish_now(result, call)
                else:
                    with self._tracer.process(self._subscription, *self._origin(), call.work):
                        self._returned.finish_now(self._call_handler(call), call)
            except UnusableHandler as error:
                self._stop(call, "the handler did not run", error)
            except Exception as error:
                self._log_failure(call, error)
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
            await self._returned.finish(self._call_on_loop(call), call)

    def _call_handler(self, call: Any) -> Any:
        work = call.decoded_work()
        return self._handler(work, call.context) if self._with_context else self._handler(work)

    def _call_on_loop(self, call: Any) -> Any:
        work = call.decoded_work()
        result = self._handler(work, call.context) if self._with_context else self._handler(work)
        if self._checks_overlap:
            self._checks_overlap = False
            if not has_work(result):
                logger.warning(
                    'the handler of subscription "%s" is a plain function, so it runs on the event loop one call at a '
                    "time despite concurrency; use a coroutine function, return the future of run_in_executor, "
                    "or use hstreamdb.sync",
                    self._subscription,
                )
        return result

    def _action(self, call: Any, error: BaseException) -> Any:
        """Returns the result of `on_failure` for a handler's exception."""
        if call.is_interrupted_by(error) or self._on_failure is None:
            return None
        return self._on_failure(HandlerFailure(call.work, error, call.context.tries))

    def _stop(self, call: Any, event: str, error: Exception) -> None:
        """Stops the consumer because of a mistake in the program. The records stay unacknowledged."""
        self._log(call, event, error, call.next_step(error, "stop"))
        call.fail(error, "stop")

    def _exit(self, call: Any, error: BaseException) -> None:
        """Fails a call whose exception ends the program. Ctrl-C, which only the main thread gets, is a shutdown."""
        is_ctrl_c = isinstance(error, KeyboardInterrupt) and threading.current_thread() is threading.main_thread()
        call.is_interrupted_by(error, is_ctrl_c)
        call.fail(error, "stop")

    def _log_failure(self, call: Any, error: BaseException) -> None:
        """Logs before `on_failure` runs, which may block or end the process."""
        if isinstance(error, AssertionError) and call.context.is_stopping:
            self._ignored_assertion = repr(error)
        next_step = call.next_step(error, None)
        if next_step is not None and self._on_failure is not None:
            next_step += ", unless on_failure decides otherwise"
        self._log(call, "the handler failed", error, next_step)

    def _log(self, call: Any, event: str, error: BaseException, next_step: Optional[str]) -> None:
        work = call.work
        if isinstance(work, ReceivedRecord):
            name = "record %s" % (work.id,)
        else:
            name = "the batch of record %s" % (work.ids[0],) if len(work) else "an empty batch"
        retry = ", try %d" % call.context.tries if call.context.tries > 1 else ""
        text = '%s on %s of subscription "%s" (attempt %d%s)%s'
        sequel = "; " + next_step if next_step else ""
        logger.error(text, event, name, self._subscription, work.delivery_count or 1, retry, sequel, exc_info=error)
