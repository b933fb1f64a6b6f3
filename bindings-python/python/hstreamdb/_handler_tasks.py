"""Runs handlers on the event loop.

A task makes consecutive calls of one worker. It ends when its time slice is over or a handler has waited, so two
handlers that wait never share a task.
"""

import asyncio
import contextvars
import time
import types
from typing import Any, Coroutine, Dict

from ._handling import Handling

#: How long all tasks together call handlers in one iteration of the loop, in seconds.
_TIME_SLICE = 0.004


async def run_in_tasks(run: Any, handling: Handling) -> None:
    tasks = _HandlerTasks(handling)
    try:
        while True:
            message = await run.next()
            if message is None:
                return
            if message == "timeout":
                tasks.cancel_overdue()
            else:
                tasks.start(message)
    finally:
        run.cancel()
        await tasks.close()


class _HandlerTasks:
    """The tasks of one run."""

    def __init__(self, handling: Handling) -> None:
        self._handling = handling
        #: The current call of each task.
        self._calls: "Dict[asyncio.Task[Any], Any]" = {}
        #: The next call of the worker of each task that has finished. A late `cancel` would discard a task's result.
        self._successors: "Dict[asyncio.Task[Any], Any]" = {}
        self._is_closed = False

    def start(self, call: Any) -> None:
        if call is not None and not self._is_closed:
            task = asyncio.get_running_loop().create_task(self._serve(call))
            # An eager task has begun already.
            self._calls.setdefault(task, call)
            task.add_done_callback(self._follow)

    def cancel_overdue(self) -> None:
        for task, call in list(self._calls.items()):
            expired = call.expire()
            if expired is not None:
                del self._calls[task]
                self._handling.abandon(call, task)
                task.cancel()
                self.start(expired)

    async def close(self) -> None:
        self._is_closed = True
        for task in self._calls:
            task.cancel()
        if self._calls:
            await asyncio.wait(list(self._calls))

    async def _serve(self, call: Any) -> None:
        task: Any = asyncio.current_task()
        until = time.monotonic() + _TIME_SLICE / (len(self._calls) or 1)
        call, is_over = call.admit(), False
        while call is not None and not is_over:
            self._calls[task] = call
            variables, coroutine = contextvars.copy_context(), self._handling.handle(call)
            try:
                awaited = variables.run(coroutine.send, None)
            except StopIteration:
                is_over = time.monotonic() >= until
            else:
                await _resume(coroutine, variables, awaited)
                is_over = True
            call = call.finish()
        self._successors[task] = call

    def _follow(self, task: "asyncio.Task[Any]") -> None:
        call = self._calls.pop(task, None)
        if task in self._successors:
            self.start(self._successors.pop(task))
        elif call is not None:
            self._handling.report_cancellation(call, task)
            self.start(call.finish())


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
