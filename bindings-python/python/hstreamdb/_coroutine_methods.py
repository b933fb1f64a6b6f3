"""Makes `inspect` report the asyncio methods as coroutine functions, although their calls start at once."""

import asyncio
import inspect
import sys
from types import CodeType, FrameType, FunctionType
from typing import Any, Callable

from . import _handlers  # noqa: F401
from ._native import Client, Consumer, Events, PolledReader, Producer, Reader, Rows, _CoroutineMethod

#: The methods that return no awaitable, or a handle.
_PLAIN_METHODS = {
    Client: "consumer events key_reader metrics polled_reader producer query select shard_reader single_shard_reader "
    "stream_reader",
    Consumer: "ack extend nack pause postpone records reject resume stop_delivery stop_on_signal",
    Events: "",
    PolledReader: "",
    Producer: "",
    Reader: "as_table records",
    Rows: "as_table",
}


async def _coroutine_function(*arguments: Any, **options: Any) -> None:
    """Lends its code object."""


def _plain_function(*arguments: Any, **options: Any) -> None:
    """Lends its code object."""


class CoroutineMethod(_CoroutineMethod):
    """Wraps a method in the attributes of a coroutine function. `inspect.markcoroutinefunction` needs Python 3.12."""

    __defaults__ = __kwdefaults__ = __closure__ = None

    def __init__(self, method: Callable[..., Any]) -> None:
        # There is no `__wrapped__`, because mocks would judge the native method instead.
        self.__name__ = method.__name__
        self.__doc__ = method.__doc__
        self.__annotations__ = getattr(method, "__annotations__", {})

    def add_to(self, owner: type) -> None:
        self.__qualname__ = "%s.%s" % (owner.__name__, self.__name__)
        self.__module__ = owner.__module__
        setattr(owner, self.__name__, self)

    async def _call_on_loop(self, *arguments: Any, **options: Any) -> Any:
        return await self._method(*arguments, **options)

    @property  # type: ignore[misc]
    def __class__(self) -> type:  # pyright: ignore
        # `create_autospec`, and `inspect` before Python 3.10, look only at instances of this class.
        return FunctionType

    @property
    def __code__(self) -> CodeType:
        return (_plain_function if _is_checking_callback(sys._getframe(1)) else _coroutine_function).__code__

    @property
    def __signature__(self) -> inspect.Signature:
        return inspect.signature(self._method)

    def __reduce__(self) -> str:
        return self.__qualname__

    def __repr__(self) -> str:
        return "<coroutine function %s>" % self.__qualname__


def _is_checking_callback(frame: FrameType) -> bool:
    """Whether an event loop is asking, as in `loop.add_signal_handler(SIGTERM, consumer.stop)`.

    It refuses a coroutine function as a callback, because the call would do nothing. These methods work as callbacks.
    """
    while frame.f_back is not None and frame.f_globals.get("__name__") in ("inspect", "asyncio.coroutines"):
        frame = frame.f_back
    if frame.f_code.co_name in ("add_signal_handler", "_check_callback"):
        return True
    # A compiled loop, such as uvloop, has no frame, so this is the frame of its caller.
    is_standard_loop = isinstance(asyncio._get_running_loop(), asyncio.BaseEventLoop)
    return not is_standard_loop and "add_signal_handler" in frame.f_code.co_names


for _class, _plain in _PLAIN_METHODS.items():
    for _name, _method in inspect.getmembers(_class, callable):
        if not _name.startswith("_") and _name not in _plain.split():
            CoroutineMethod(_method).add_to(_class)
