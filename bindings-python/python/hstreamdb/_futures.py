"""The futures of asyncio calls, which task groups accept as coroutines.

docs/decisions/0028-python-two-apis-one-package.md gives the reasons.
"""

import asyncio
import inspect
import sys
from types import CoroutineType
from typing import TYPE_CHECKING, Any, Callable, Coroutine, Generator, Optional, TypeVar

_T = TypeVar("_T")


class Stepped:
    """Lets a task drive an awaitable. With `close`, a subclass is a `collections.abc.Coroutine`."""

    __slots__ = ()
    _generator: Optional[Generator[Any, None, Any]] = None

    def _steps(self: Any) -> Any:
        if self._generator is None:
            self._generator = _steps_of(self)
        return self._generator

    def send(self, value: Any) -> Any:
        return self._steps().send(value)

    def throw(self, *exception: Any) -> Any:
        return self._steps().throw(*exception)

    # anyio asks `inspect.getcoroutinestate` before it cancels a task.
    @property
    def cr_frame(self) -> Any:
        return self._steps().gi_frame

    @property
    def cr_running(self) -> bool:
        return inspect.getgeneratorstate(self._steps()) == inspect.GEN_RUNNING

    @property
    def cr_suspended(self) -> bool:
        return inspect.getgeneratorstate(self._steps()) == inspect.GEN_SUSPENDED


def _current_coroutine() -> Any:
    # `Task.get_coro` needs Python 3.8.
    return getattr(asyncio.current_task(), "_coro", None)


def _steps_of(awaitable: Any) -> Generator[Any, None, Any]:
    try:
        return (yield from awaitable.__await__())
    except Exception:
        if awaitable is _current_coroutine():
            awaitable._failed_task = asyncio.current_task()
        raise


class _PlainFuture(asyncio.Future, Stepped):  # type: ignore[type-arg]
    """The future of a call, without being a coroutine."""

    __slots__ = ("_on_cancel",)
    #: Set by the extension. Unlike a done-callback, it runs at once, and costs a successful call nothing.
    _on_cancel: Callable[[Any], None]
    #: The task that has taken over the exception, which the program may never retrieve there.
    _failed_task: Any

    def cancel(self, *message: Any, **named: Any) -> bool:
        is_cancelled = super().cancel(*message, **named)
        if is_cancelled and hasattr(self, "_on_cancel"):
            self._on_cancel(self)
        return is_cancelled

    def throw(self, *exception: Any) -> Any:
        # The call is running even if its task is cancelled before the first step.
        self._abandon()
        return super().throw(*exception)

    def _abandon(self) -> None:
        # `cancel` would mark the exception of a failed future as retrieved.
        if not self.done():
            self.cancel()


if TYPE_CHECKING:

    class Future(asyncio.Future[_T], Coroutine[Any, Any, _T]):
        """The result of a call that is already running."""

        def send(self, value: Any) -> Any: ...
        def throw(self, *exception: Any) -> Any: ...
        def close(self) -> None: ...

elif sys.version_info < (3, 10):
    # There, `ensure_future` and `wait_for` would wrap a coroutine in a task even if it is a future.
    Future = _PlainFuture

else:
    _set_class = vars(object)["__class__"].__set__

    class Future(_PlainFuture):
        """The result of a call that is already running."""

        __slots__ = ()

        def close(self) -> None:
            self._abandon()

        @property
        def __class__(self) -> type:
            # Some versions of anyio 4 ask `inspect.iscoroutine`. `asyncio.isfuture` needs the real class.
            caller = sys._getframe().f_back
            return CoroutineType if caller is not None and caller.f_code is inspect.iscoroutine.__code__ else Future

        def __hash__(self) -> int:
            # `asyncio.wait` refuses coroutines by their class, after it has put its arguments into a set.
            _set_class(self, _PlainFuture)
            return hash(self)


# asyncio's messages show the name.
_PlainFuture.__name__ = "Future"
