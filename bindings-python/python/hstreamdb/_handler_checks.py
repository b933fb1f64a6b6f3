"""Refuses handlers whose code would never run, so that the mistake is not charged to their records."""

import functools
import inspect
import types
from typing import Any, Sequence


class UnusableHandler(TypeError):
    """A call of the function does not run its code."""


def check_function(noun: str, function: Any, parameters: Sequence[str], blocking: bool) -> None:
    """Raises `TypeError` unless a call of `function` with these positional arguments runs its code."""
    if not callable(function):
        raise TypeError("%s has to be callable, not %s" % (noun, type(function).__name__))
    target: Any = function
    while isinstance(target, functools.partial):
        target = target.func
    if not inspect.isroutine(target):
        target = type(target).__call__
    # A mock can pose as a function without having code.
    code = getattr(target, "__code__", None)
    flags = code.co_flags if type(code) is types.CodeType else 0
    if blocking and flags & inspect.CO_COROUTINE:
        raise TypeError(_not_plain(noun))
    # `types.coroutine` makes an awaitable of a generator.
    if flags & (inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR) and not flags & inspect.CO_ITERABLE_COROUTINE:
        raise TypeError(_generator(noun))
    try:
        # A decorator may supply arguments of the function that it wraps.
        signature = inspect.signature(function, follow_wrapped=False)
    except (TypeError, ValueError):
        # Some built-in functions have no signature.
        return
    try:
        signature.bind(*parameters)
    except TypeError as mismatch:
        raise TypeError("%s is called with (%s): %s" % (noun, ", ".join(parameters), mismatch)) from None


def check_result(noun: str, result: Any, blocking: bool) -> Any:
    """Returns the result of a call. Raises `UnusableHandler` if a wrapper has hidden a function that did not run."""
    if result is None:
        return None
    if inspect.isawaitable(result):
        if not blocking:
            return result
        if isinstance(result, types.CoroutineType):
            result.close()
        raise UnusableHandler(_not_plain(noun))
    if type(result) is map:
        raise UnusableHandler("%s cannot return a lazy map, whose function would never run; return a list" % noun)
    # `contextlib.contextmanager` wraps its generator.
    inner = getattr(result, "gen", None) if type(result).__module__ == "contextlib" else result
    is_unstarted = inspect.isgenerator(inner) and inspect.getgeneratorstate(inner) == inspect.GEN_CREATED
    if is_unstarted or inspect.isasyncgen(inner):
        raise UnusableHandler(_generator(noun))
    return result


def _not_plain(noun: str) -> str:
    return "%s of hstreamdb.sync has to be a plain function, not a coroutine function" % noun


def _generator(noun: str) -> str:
    return "%s cannot be a generator, because a call would not run its code; remove `yield`" % noun
