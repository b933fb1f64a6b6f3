"""Runs the application's handlers on the event loop or in threads.

The core schedules the work and applies the failure policy; this module only calls the handlers. It also adds the
methods `run` and `run_records` to the consumer classes.
"""

import asyncio
import concurrent.futures
import contextvars
import functools
import inspect
from typing import Any, Callable, Dict, Generator, Optional, Union

from ._native import Consumer, HandlerContext, SyncConsumer
from .reports import HandlerFailure

Handler = Callable[..., Any]
OnFailure = Optional[Callable[[HandlerFailure], Union[str, float]]]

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


def _failed(call: Any, error: BaseException, on_failure: OnFailure) -> None:
    """Reports a handler's exception to the core, with the action that `on_failure` chose."""
    try:
        action = None
        if on_failure is not None:
            action = on_failure(HandlerFailure(call.work, error, call.context.tries))
        call.fail(error, action)
    except Exception as problem:
        # If `on_failure` itself fails, stop and show both exceptions.
        problem.__context__ = error
        call.fail(problem, "stop")


async def _handle(call: Any, handler: Handler, on_failure: OnFailure, with_context: bool) -> None:
    if not call.admit():
        return
    # Affects only this task.
    current_handler.set(call.context)
    try:
        result = handler(call.work, call.context) if with_context else handler(call.work)
        if inspect.isawaitable(result):
            await result
    except asyncio.CancelledError as error:
        call.fail(error)
        raise
    except Exception as error:
        _failed(call, error, on_failure)
    except BaseException as error:
        call.fail(error, "stop")
        raise
    else:
        call.succeed()


async def _run(run: Any, handler: Handler, on_failure: OnFailure, with_context: bool) -> None:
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
            task = loop.create_task(_handle(call, handler, on_failure, with_context))
            number = call.number
            tasks[number] = task
            # Discards the task's exception, which the core already has.
            task.add_done_callback(functools.partial(_seen, tasks, number))
    finally:
        run.cancel()
        left = list(tasks.values())
        for task in left:
            task.cancel()
        if left:
            await asyncio.wait(left)


def _seen(tasks: "Dict[int, asyncio.Task[None]]", number: int, task: "asyncio.Task[None]") -> None:
    tasks.pop(number, None)
    if not task.cancelled():
        task.exception()


def _handle_now(call: Any, handler: Handler, on_failure: OnFailure, with_context: bool) -> None:
    if call.abandoned or not call.admit():
        return
    before = current_handler.set(call.context)
    try:
        result = handler(call.work, call.context) if with_context else handler(call.work)
        if inspect.isawaitable(result):
            if inspect.iscoroutine(result):
                result.close()
            raise TypeError("a handler of hstreamdb.sync has to be a plain function, not a coroutine function")
    except Exception as error:
        _failed(call, error, on_failure)
    except BaseException as error:
        call.fail(error, "stop")
        raise
    else:
        call.succeed()
    finally:
        current_handler.reset(before)


def _run_sync(run: Any, handler: Handler, on_failure: OnFailure, with_context: bool, concurrency: int) -> None:
    if concurrency > 1:
        return _run_in_threads(run, handler, on_failure, with_context, concurrency)
    try:
        while True:
            call = run.next()
            if call is None:
                return None
            _handle_now(call, handler, on_failure, with_context)
    finally:
        run.cancel()


def _run_in_threads(run: Any, handler: Handler, on_failure: OnFailure, with_context: bool, concurrency: int) -> None:
    with concurrent.futures.ThreadPoolExecutor(concurrency, thread_name_prefix="hstreamdb-handler") as threads:
        try:
            while True:
                call = run.next()
                if call is None:
                    return None
                threads.submit(_handle_now, call, handler, on_failure, with_context)
        finally:
            run.cancel()


_DOC = """Calls `handler` for every %(what)s and acknowledges the %(what)s when the handler returns.

Runs until the consumer ends. `handler` is a coroutine function or a plain function.

Takes the options of scope `handler`, including `concurrency` (default 1), `ordered` (true), `retries` (0), `on_error`
(`"skip"`: leave unacknowledged for redelivery), `on_unreadable` and `stop_timeout_ms`. With `with_context`, the handler
receives a `HandlerContext` as its second argument. `on_failure` receives a `HandlerFailure` each time the handler
raises. It returns `"skip"`, `"acknowledge"`, `"stop"` or a retry delay in seconds.

With `hstreamdb.sync`, handlers are plain functions. They run in the calling thread, or in `concurrency` threads.

Raises the error that ended the consumer. If a handler failure stopped it, that is a `ClosedError` caused by the
handler's exception.
"""


def _methods(consumer_class: Any, records: bool, blocking: bool) -> None:
    def run(
        self: Any, handler: Handler, *, on_failure: OnFailure = None, with_context: bool = False, **options: Any
    ) -> Any:
        started = self._start_run(records, on_failure is not None, options)
        if blocking:
            return _run_sync(started, handler, on_failure, with_context, int(options.get("concurrency") or 1))
        return _run(started, handler, on_failure, with_context)

    run.__name__ = "run_records" if records else "run"
    run.__qualname__ = "%s.%s" % (consumer_class.__name__, run.__name__)
    run.__module__ = consumer_class.__module__
    run.__doc__ = _DOC % {"what": "record" if records else "batch"}
    setattr(consumer_class, run.__name__, run)


for _class, _blocking in ((Consumer, False), (SyncConsumer, True)):
    _methods(_class, False, _blocking)
    _methods(_class, True, _blocking)
