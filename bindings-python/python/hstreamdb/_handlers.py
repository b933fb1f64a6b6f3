"""Adds the methods `run` and `run_records` to the consumer classes.

The core schedules the work and applies the failure policy. Python only calls the handlers.
"""

import asyncio
from typing import Any, Generator

from ._futures import Stepped
from ._handler_checks import check_function
from ._handler_tasks import run_in_tasks
from ._handler_threads import run_in_calling_thread, run_in_threads
from ._handling import Handler, Handling, OnFailure
from ._native import Consumer, SyncConsumer


class Stopping(Stepped):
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

    def close(self) -> None:
        self._steps().close()


_DOC = """Calls `handler` for every %(what)s and acknowledges the %(what)s when the handler returns.

`run_records` is the recommended way to process a subscription. Use `run` if the handler works on whole batches, as a
bulk insert does.

Runs until the consumer ends. `handler` is a coroutine function or a plain function. If it returns a
`Receipt`, a future or a collection of them, the %(what)s is acknowledged only when that work has succeeded.
The next call does not wait for receipts, and `retries` do not apply to them.

A failed %(what)s returns after a growing delay, and concurrent record handlers keep the order of each key. In a test or
a script, pass `until_caught_up=True`: the run then ends after the stored records, and raises a handler's failure.

Takes the handler options, including `concurrency` (default 1), `retries`, `on_error`,
`call_timeout_ms`, `max_ack_extension_ms`, `stop_grace_ms` and `stop_timeout_ms`. For `run`, `batch_max_records`,
`batch_max_bytes` and `batch_max_wait_ms` set the size of a batch. With `with_context`, the handler receives a
`HandlerContext` as its second argument. Handlers see the caller's context variables.

Each exception of the handler is logged to `hstreamdb.handler` with its traceback, and passed to `on_failure` as a
`HandlerFailure`. That function returns `"skip"`, `"acknowledge"`, `"nack"`, `"reject"`, `"stop"`, a retry delay in
seconds or as a `timedelta`, or `None` to apply `retries` and `on_error`. It can be a coroutine function.

With `hstreamdb.sync`, handlers are plain functions. They run in the calling thread, or in `concurrency` threads.

A handler that is cancelled with its run, or that raises after `HandlerContext.is_cancelled`, has not failed: its
records return to the server, whatever `on_error` says.

A handler that exceeds `call_timeout_ms`, or `max_ack_extension_ms` (one hour, without retries), has failed with
`hstreamdb.errors.TimeoutError`. Its task is cancelled, or its thread is replaced. It keeps its records until it ends,
for at most `max_overdue_ms`. The calling thread cannot be replaced, so the run waits for it.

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
        core_run = self._new_run(records, options)
        concurrency = int(options.get("concurrency") or 1)
        is_serial = records and options.get("concurrency") is None
        handling = Handling(self, handler, on_failure, with_context, is_serial, concurrency)
        if not blocking:
            return run_in_tasks(core_run, handling)
        if concurrency > 1:
            run_in_threads(core_run, handling, concurrency)
        else:
            run_in_calling_thread(core_run, handling)
        return handling.end()

    run.__name__ = "run_records" if records else "run"
    run.__qualname__ = "%s.%s" % (consumer_class.__name__, run.__name__)
    run.__module__ = consumer_class.__module__
    run.__doc__ = _DOC % {"what": "record" if records else "batch"}
    setattr(consumer_class, run.__name__, run)


for _class, _blocking in ((Consumer, False), (SyncConsumer, True)):
    _methods(_class, False, _blocking)
    _methods(_class, True, _blocking)
