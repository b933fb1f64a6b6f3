"""Makes `inspect` report the asyncio methods as coroutine functions, although their calls start at once."""

import asyncio
import functools
import inspect
import sys
from types import CodeType, FrameType, FunctionType, MethodType
from typing import Any, Callable, Optional

from . import _handlers  # noqa: F401
from ._native import Client, Consumer, Events, PolledReader, Producer, Reader, Rows

#: The methods that return no awaitable, or a handle.
_PLAIN_METHODS = {
    Client: "consumer events key_reader metrics polled_reader producer query select shard_reader single_shard_reader "
    "stream_reader",
    Consumer: "ack extend nack pause postpone reject resume stop_delivery stop_on_signal",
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


class CoroutineMethod:
    """Wraps a method in the attributes of a coroutine function. `inspect.markcoroutinefunction` needs Python 3.12."""

    # As a slot, `__call__` reaches the method without a Python frame.
    __slots__ = ("__call__", "__dict__", "__weakref__")
    __defaults__ = __kwdefaults__ = __closure__ = None

    def __init__(self, owner: type, method: Callable[..., Any], without_loop: Any = None) -> None:
        # There is no `__wrapped__`, because mocks would judge the native method instead.
        self.__call__ = method
        self._without_loop = without_loop or self
        self.__name__ = method.__name__
        self.__qualname__ = "%s.%s" % (owner.__name__, method.__name__)
        self.__module__ = owner.__module__
        self.__doc__ = method.__doc__
        self.__annotations__ = getattr(method, "__annotations__", {})

    def __get__(self: Any, instance: object, owner: Optional[type] = None) -> Any:
        if instance is None:
            return self
        return MethodType(self if asyncio._get_running_loop() else self._without_loop, instance)

    def __eq__(self, other: object) -> bool:
        return type(other) is CoroutineMethod and self._without_loop is other._without_loop

    def __hash__(self) -> int:
        return hash(self.__qualname__)

    @property  # type: ignore[misc]
    def __class__(self) -> type:  # pyright: ignore
        # `create_autospec`, and `inspect` before Python 3.10, look only at instances of this class.
        return FunctionType

    @property
    def __code__(self) -> CodeType:
        return (_plain_function if _is_checking_callback(sys._getframe(1)) else _coroutine_function).__code__

    @property
    def __signature__(self) -> inspect.Signature:
        return inspect.signature(self.__call__)

    def __reduce__(self) -> str:
        return self.__qualname__

    def __repr__(self) -> str:
        return "<coroutine function %s>" % self.__qualname__


def _deferring(method: Callable[..., Any]) -> Callable[..., Any]:
    """Supports Django's `async_to_sync`, which calls a method first and then starts the loop.

    Any other call without a loop still raises, because the program may never await its result.
    """

    async def call_on_loop(*arguments: Any, **options: Any) -> Any:
        return await method(*arguments, **options)

    @functools.wraps(method)
    def call(*arguments: Any, **options: Any) -> Any:
        caller = sys._getframe().f_back
        is_deferred = caller is not None and caller.f_globals.get("__name__") == "asgiref.sync"
        return (call_on_loop if is_deferred else method)(*arguments, **options)

    return call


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
            setattr(_class, _name, CoroutineMethod(_class, _method, CoroutineMethod(_class, _deferring(_method))))
