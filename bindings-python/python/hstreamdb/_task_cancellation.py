"""Tells a task that was cancelled from one that has only awaited something cancelled."""

import weakref
from typing import Any


def observe_cancellation(task: Any) -> None:
    """Prepares a task for `was_cancelled`. Before Python 3.11, a task does not record the calls of its `cancel`."""
    if hasattr(task, "cancelling"):
        return
    reference = weakref.ref(task)

    def cancel(*arguments: Any, **keywords: Any) -> Any:
        target = reference()
        if target is None:
            return False
        target._hstreamdb_was_cancelled = True
        return type(target).cancel(target, *arguments, **keywords)

    task._hstreamdb_was_cancelled = False
    task.cancel = cancel


def was_cancelled(task: Any) -> bool:
    return bool(task.cancelling() if hasattr(task, "cancelling") else task._hstreamdb_was_cancelled)
