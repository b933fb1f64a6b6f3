"""Runs the application's handlers on the event loop or in threads.

The core schedules the work and applies the failure policy; this module only calls the handlers. It also adds the
methods `run` and `run_records` to the consumer classes.
"""

import asyncio
import concurrent.futures
import contextlib
import contextvars
import functools
import inspect
import logging
import threading
from typing import Any, Callable, Dict, Generator, Optional

from ._handler_checks import UnusableHandler, check_function, check_result
from ._native import Consumer, HandlerContext, ReceivedRecord, SyncConsumer
from ._signals import SignalBarrier
from .reports import HandlerFailure

Handler = Callable[..., Any]
OnFailure = Optional[Callable[[HandlerFailure], Any]]

logger = logging.getLogger("hstreamdb.handler")
_NO_SPAN = contextlib.nullcontext()

#: The handler running in this context. Stopping a consumer or closing a client must not wait for it.
current_handler: "contextvars.ContextVar[Optional[HandlerContext]]" = contextvars.ContextVar(
    "hstreamdb_handler", default=None
)


class Stopping:
    """The awaitable that `Consumer.stop` returns inside a handler.

    The stop completes only after the handler returns. The task that called `stop` therefore gets the current report
    immediately. Any other task gets the final report.
    """

    def __init__(self, at_the_end: "asyncio.Future[Any]", at_once: "asyncio.Future[Any]") -> None:
        self._at_the_end = at_the_end
        self._at_once = at_once
        self._caller = asyncio.current_task()

    def __await__(self) -> Generator[Any, None, Any]:
        return (self._at_once if asyncio.current_task() is self._caller else self._at_the_end).__await__()


class _Handling:
    """The application's functions for one run."""

    def __init__(self, consumer: Any, handler: Handler, on_failure: OnFailure, with_context: bool) -> None:
        self._subscription = consumer.subscription
        self._tracer = consumer._tracer
        self._handler = handler
        self._on_failure = on_failure
        self._with_context = with_context

    async def handle(self, call: Any) -> None:
        if not call.admit():
            return
        # Affects only this task.
        current_handler.set(call.context)
        try:
            try:
                with self._span(call):
                    result = check_result("a handler", self._call_handler(call), False)
                    if inspect.isawaitable(result):
                        await result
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
            else:
                call.succeed()
        except asyncio.CancelledError:
            # `finish` reports it.
            raise
        except Exception as error:
            self._stop(call, "on_failure failed", error)
        except BaseException as error:
            self._exit(call, error)
            raise

    def finish(self, call: Any, task: "asyncio.Task[None]") -> None:
        """Completes the call of a cancelled task. If a shutdown has cancelled all tasks, the run has ended by now."""
        try:
            # The core already has any other exception.
            task.exception()
        except asyncio.CancelledError as error:
            if not call.is_interrupted_by(error):
                self._log(call, "the handler was cancelled", error)
            # Only a handler that has awaited something cancelled has failed. Before Python 3.11, a task does not tell.
            has_failed = hasattr(task, "cancelling") and task.cancelling() == 0
            call.fail(error, None if has_failed else "skip")

    def handle_now(self, call: Any, signals: Optional[SignalBarrier] = None) -> None:
        if call.abandoned or not call.admit():
            return
        before = current_handler.set(call.context)
        try:
            try:
                with self._span(call):
                    check_result("a handler", self._call_handler(call), True)
            except UnusableHandler as error:
                self._stop(call, "the handler did not run", error)
            except Exception as error:
                self._log(call, "the handler failed", error)
                if signals is not None:
                    signals.wait()
                call.fail(error, check_result("on_failure", self._action(call, error), True))
            else:
                call.succeed()
        except Exception as error:
            self._stop(call, "on_failure failed", error)
        except BaseException as error:
            self._exit(call, error)
            raise
        finally:
            current_handler.reset(before)

    def _span(self, call: Any) -> Any:
        return _NO_SPAN if self._tracer is None else self._tracer.process(self._subscription, call.work)

    def _call_handler(self, call: Any) -> Any:
        work = call.decoded_work()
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
        """Completes a call whose exception ends the program. Ctrl-C, which only the main thread gets, is a shutdown."""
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


async def _run(run: Any, handling: _Handling) -> None:
    loop = asyncio.get_running_loop()
    tasks: "Dict[int, asyncio.Task[None]]" = {}
    try:
        while True:
            call = await run.next()
            if call is None:
                return
            if call.abandoned:
                task = tasks.get(call.number)
                if task is not None:
                    task.cancel()
                continue
            task = loop.create_task(handling.handle(call))
            tasks[call.number] = task
            task.add_done_callback(functools.partial(_finish, tasks, handling, call))
    finally:
        run.cancel()
        left = list(tasks.values())
        for task in left:
            task.cancel()
        if left:
            await asyncio.wait(left)


def _finish(tasks: "Dict[int, asyncio.Task[None]]", handling: _Handling, call: Any, task: "asyncio.Task[None]") -> None:
    tasks.pop(call.number, None)
    handling.finish(call, task)


def _run_sync(run: Any, handling: _Handling, concurrency: int) -> None:
    if concurrency > 1:
        return _run_in_threads(run, handling, concurrency)
    try:
        while True:
            call = run.next()
            if call is None:
                return None
            handling.handle_now(call)
    finally:
        run.cancel()


def _run_in_threads(run: Any, handling: _Handling, concurrency: int) -> None:
    signals = SignalBarrier(run.wake)
    with concurrent.futures.ThreadPoolExecutor(concurrency, thread_name_prefix="hstreamdb-handler") as threads:
        try:
            while True:
                call = run.next()
                if call is None:
                    return None
                if call is Ellipsis:
                    signals.release()
                    continue
                # Each call gets a copy of the caller's context variables, as a task does.
                threads.submit(contextvars.copy_context().run, handling.handle_now, call, signals)
        finally:
            run.cancel()
            signals.close()


_DOC = """Calls `handler` for every %(what)s and acknowledges the %(what)s when the handler returns.

Runs until the consumer ends. `handler` is a coroutine function or a plain function.

Takes the options of scope `handler`, including `concurrency` (default 1), `ordered` (true), `retries` (0), `on_error`
(`"skip"`: leave unacknowledged for redelivery), `on_unreadable` and `stop_timeout_ms`. With `with_context`, the handler
receives a `HandlerContext` as its second argument. Handlers see the caller's context variables.

Each exception of the handler is logged to `hstreamdb.handler` with its traceback, and passed to `on_failure` as a
`HandlerFailure`. That function returns `"skip"`, `"acknowledge"`, `"nack"`, `"reject"`, `"stop"`, a retry delay in
seconds or as a `timedelta`, or `None` to apply `retries` and `on_error`. It can be a coroutine function.

With `hstreamdb.sync`, handlers are plain functions. They run in the calling thread, or in `concurrency` threads.

A handler that is cancelled, or that raises while the consumer stops, has not failed: its records return to the server,
whatever `on_error` says.

Raises `TypeError` at once for a handler that could never run, such as a generator function or one with other
parameters. Raises the error that ended the consumer. If a handler failure stopped it, that is a `ClosedError` caused by
the handler's exception.
"""


def _methods(consumer_class: Any, records: bool, blocking: bool) -> None:
    def run(
        self: Any, handler: Handler, *, on_failure: OnFailure = None, with_context: bool = False, **options: Any
    ) -> Any:
        work = "record" if records else "batch"
        check_function(
            "a handler (with_context=%s)" % with_context,
            handler,
            (work, "context") if with_context else (work,),
            blocking,
        )
        if on_failure is not None:
            check_function("on_failure", on_failure, ("failure",), blocking)
        handling = _Handling(self, handler, on_failure, with_context)
        started = self._start_run(records, options)
        if blocking:
            return _run_sync(started, handling, int(options.get("concurrency") or 1))
        return _run(started, handling)

    run.__name__ = "run_records" if records else "run"
    run.__qualname__ = "%s.%s" % (consumer_class.__name__, run.__name__)
    run.__module__ = consumer_class.__module__
    run.__doc__ = _DOC % {"what": "record" if records else "batch"}
    setattr(consumer_class, run.__name__, run)


for _class, _blocking in ((Consumer, False), (SyncConsumer, True)):
    _methods(_class, False, _blocking)
    _methods(_class, True, _blocking)
