"""Makes this package's errors catchable by programs written for the upstream client.

The upstream client raised grpcio's exceptions. If the program has imported grpcio, each error is therefore also a
`grpc.aio.AioRpcError`, with `code()` and `details()`. This module never imports grpcio itself.
"""

import functools
import json
import sys
from typing import Any, Awaitable, Callable, Dict, Tuple, Type, TypeVar, cast

from ..errors import HStreamError, InvalidArgumentError, UnavailableError

_Call = TypeVar("_Call", bound=Callable[..., Awaitable[Any]])

#: gRPC status names, indexed by number.
_STATUS = (
    "OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED "
    "RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS "
    "UNAUTHENTICATED"
).split()

#: The gRPC status of errors that originate in the client.
_STATUS_OF_KIND = {
    "unavailable": "UNAVAILABLE",
    "routing": "UNAVAILABLE",
    "not_found": "NOT_FOUND",
    "already_exists": "ALREADY_EXISTS",
    "invalid_argument": "INVALID_ARGUMENT",
    "failed_precondition": "FAILED_PRECONDITION",
    "unauthenticated": "UNAUTHENTICATED",
    "permission_denied": "PERMISSION_DENIED",
    "timeout": "DEADLINE_EXCEEDED",
    "outcome_unknown": "UNAVAILABLE",
    "overloaded": "RESOURCE_EXHAUSTED",
    "closed": "CANCELLED",
    "cancelled": "CANCELLED",
    "unimplemented": "UNIMPLEMENTED",
}


def status_name(error: HStreamError) -> str:
    """Returns the name of the gRPC status that corresponds to an error."""
    if error.status is not None and 0 < error.status < len(_STATUS):
        return _STATUS[error.status]
    return _STATUS_OF_KIND.get(error.kind or "", "UNKNOWN")


def details(error: HStreamError) -> str:
    """Returns the server's error text: a JSON object if the error has a code, otherwise plain text."""
    code = vars(error).get("_server_code", error.code)
    if code is None:
        return error.message or str(error)
    body = {"error": int(code), "extra": error.extra, "message": error.message}
    return json.dumps(body, separators=(",", ":"), ensure_ascii=False)


class _Code(int):
    """The server's error code. It is also callable, like grpcio's `code()`."""

    status: Any

    def __call__(self) -> Any:
        return self.status


class _Published:
    """Mixin with the methods of grpcio's errors."""

    status_code: Any

    # A method, as in grpcio. The text is built on demand.
    def details(self) -> str:
        """Returns the server's error text."""
        return details(cast(HStreamError, self))

    def initial_metadata(self) -> Tuple[Any, ...]:
        """Returns an empty tuple: response headers are not kept."""
        return ()

    def trailing_metadata(self) -> Tuple[Any, ...]:
        """Returns an empty tuple: response trailers are not kept."""
        return ()

    def debug_error_string(self) -> str:
        """Returns the error as one line."""
        return str(self)

    def __str__(self) -> str:
        return Exception.__str__(cast(Exception, self))

    def __repr__(self) -> str:
        return Exception.__repr__(cast(Exception, self))


def _reduce(error: Any) -> Any:
    """Supports pickle, which cannot find dynamically created classes by name."""
    return _restore, (error._made_from, error.args, _state(error))


def _state(error: HStreamError) -> Dict[str, Any]:
    state = dict(vars(error))
    if isinstance(state.get("code"), _Code):
        state["code"] = state.pop("_server_code", None)
    return state


def _restore(kind: Type[HStreamError], args: Tuple[Any, ...], state: Dict[str, Any]) -> HStreamError:
    error = kind(*args)
    vars(error).update(state)
    return as_published(error)


#: Cache of the created classes, one per error kind.
_classes: Dict[Any, Type[HStreamError]] = {}


def _class(kind: Type[HStreamError], rpc_error: Any) -> Type[HStreamError]:
    made = _classes.get((kind, rpc_error))
    if made is not None:
        return made
    bases: Tuple[Any, ...] = (kind,)
    if rpc_error is not None:
        bases = (_Published, kind, rpc_error)
    if issubclass(kind, UnavailableError):
        bases += (RuntimeError,)
    members: Dict[str, Any] = {"__module__": kind.__module__, "__doc__": kind.__doc__, "_is_published": True}
    members.update(_made_from=kind, __reduce__=_reduce)
    # Another thread may have created the class too.
    return _classes.setdefault((kind, rpc_error), type(kind.__name__, bases, members))


def as_published(error: HStreamError) -> HStreamError:
    """Converts an error to a class that programs written for the upstream client catch.

    `UnavailableError` also becomes a `RuntimeError`, which the upstream client raised when no node was reachable.
    """
    grpc = sys.modules.get("grpc")
    rpc_error = getattr(getattr(grpc, "aio", None), "AioRpcError", None)
    if getattr(error, "_is_published", False) or (rpc_error is None and not isinstance(error, UnavailableError)):
        return error
    kind = _class(type(error), rpc_error)
    published = kind.__new__(kind, *error.args)
    published.args = error.args
    vars(published).update(vars(error))
    if rpc_error is not None:
        code = _Code(error.code or 0)
        code.status = getattr(cast(Any, grpc).StatusCode, status_name(error))
        vars(published).update(code=code, _server_code=error.code)
    published.__cause__ = error.__cause__
    return published


def invalid(code: int, message: str) -> HStreamError:
    """Returns the error with which a server would reject an argument."""
    error = InvalidArgumentError(message)
    vars(error).update(status=3, code=code, message=message)
    return error


def published(call: _Call) -> _Call:
    """Decorates a coroutine function of the upstream API so that its errors pass through `as_published`."""

    @functools.wraps(call)
    async def calling(*args: Any, **options: Any) -> Any:
        try:
            return await call(*args, **options)
        except HStreamError as error:
            raise as_published(error) from error.__cause__

    return cast(_Call, calling)
