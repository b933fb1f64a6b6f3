"""Runs handlers on the event loop.

A task makes consecutive calls of one worker. It ends when its time slice is over, or a handler has waited or kept a
reference to it. So no call inherits what another has tied to its task, such as a scoped session or a timer.
"""

import asyncio
import contextlib
import contextvars
import sys
import time
import types
from typing import Any, Coroutine, Dict
from weakref import getweakrefcount

from ._handling import Handling
from ._task_cancellation import observe_cancellation

#: How long all tasks together call handlers in one iteration of the loop, in seconds.
_TIME_SLICE = 0.004
_ENDED = object()


async def run_in_tasks(run: Any, handling: Handling) -> None:
    tasks = _HandlerTasks(run, handling)
    try:
        while True:
            messages = await run.next()
            if messages is None:
                break
            if "timeout" in messages:
                tasks.cancel_overdue()
            for message in messages:
                if message != "timeout":
                    tasks.start(message)
    finally:
        await tasks.close()
    handling.end()


class _HandlerTasks:
    """The tasks of one run."""

    def __init__(self, run: Any, handling: Handling) -> None:
        self._run = run
        self._handling = handling
        #: The current call of each task.
        self._calls: "Dict[asyncio.Task[Any], Any]" = {}
        #: The next call of the worker of each task that has finished. A late `cancel` would discard a task's result.
        self._successors: "Dict[asyncio.Task[Any], Any]" = {}
        self._is_closed = False

    def start(self, call: Any) -> None:
        if call is not None and not self._is_closed:
            task = asyncio.get_running_loop().create_task(self._serve(call))
            observe_cancellation(task)
            # An eager task has begun already.
            self._calls.setdefault(task, call)
            task.add_done_callback(self._follow)

    def cancel_overdue(self) -> None:
        for task, call in list(self._calls.items()):
            report = call.expire()
            if report is not None:
                task.cancel()
                self.start(report)

    async def close(self) -> None:
        """Cancels the handlers that are not overdue, and waits for them."""
        self._is_closed = True
        self._run.end()
        tasks = [task for task, call in self._calls.items() if not call.is_overdue]
        if not tasks:
            self._run.close()
            return
        for task in tasks:
            task.cancel()
        # If this wait is cancelled too, the handlers still keep their records until they end.
        ended = asyncio.gather(*tasks, return_exceptions=True)
        ended.add_done_callback(lambda _: self._run.close())
        # A cancel scope of anyio repeats its cancellation at every wait.
        scope = getattr(sys.modules.get("anyio"), "CancelScope", None)
        with contextlib.nullcontext() if scope is None else scope(shield=True):
            await asyncio.shield(ended)

    async def _serve(self, call: Any) -> None:
        task: Any = asyncio.current_task()
        until = time.monotonic() + _TIME_SLICE / (len(self._calls) or 1)
        # An eager task is not listed yet.
        self._calls[task] = call
        references = sys.getrefcount(task) + getweakrefcount(task)
        call, is_over = call.begin(), False
        while call is not None and not is_over:
            self._calls[task] = call
            variables, coroutine = contextvars.copy_context(), self._handling.handle(call)
            # Unlike `send`, this raises no exception for a handler that does not wait.
            awaited = variables.run(next, coroutine.__await__(), _ENDED)
            if awaited is _ENDED:
                is_over = time.monotonic() >= until or sys.getrefcount(task) + getweakrefcount(task) != references
            else:
                await _resume(coroutine, variables, awaited)
                is_over = True
            call = call.finish(is_over)
        self._successors[task] = call

    def _follow(self, task: "asyncio.Task[Any]") -> None:
        call = self._calls.pop(task, None)
        if task in self._successors:
            self.start(self._successors.pop(task))
        elif call is not None:
            self._handling.report_cancellation(call, task)
            self.start(call.finish(True))


@types.coroutine
def _resume(coroutine: Coroutine[Any, Any, None], variables: contextvars.Context, awaited: Any) -> Any:
    """Like `await`, for a coroutine that has its own context and has yielded `awaited`."""
    step: Any
    while True:
        try:
            step, value = coroutine.send, (yield awaited)
        except BaseException as error:
            step, value = coroutine.throw, error
        try:
            awaited = variables.run(step, value)
        except StopIteration:
            return
