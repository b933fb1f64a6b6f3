"""The `connect` function and the awaitable that it returns."""

from typing import TYPE_CHECKING, Any, Generator, Optional

from . import _native
from ._native import Client

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from ._native import NameResolver, TokenProvider
    from ._options import ClientOptions


class Connecting:
    """A pending connection. Await it, or use `async with` to close the client at the end of the block."""

    def __init__(self, future: Any) -> None:
        self._future = future

    def __await__(self) -> Generator[Any, None, Client]:
        client: Generator[Any, None, Client] = self._future.__await__()
        return client

    def cancel(self, *message: Any, **named: Any) -> bool:
        """Cancels the attempt to connect, like `asyncio.Future.cancel`."""
        return bool(self._future.cancel(*message, **named))

    async def __aenter__(self) -> Client:
        return await self

    async def __aexit__(self, *exception: object) -> None:
        await self._future.result().__aexit__(*exception)

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            if name.startswith("_"):
                raise AttributeError(name)
            if hasattr(Client, name):
                raise AttributeError("%s: the client is not connected yet; write `await hstreamdb.connect(...)`" % name)
            return getattr(self._future, name)


def connect(
    url: str,
    *,
    token_provider: "Optional[TokenProvider]" = None,
    name_resolver: "Optional[NameResolver]" = None,
    tracing: Any = False,
    **options: "Unpack[ClientOptions]",
) -> Connecting:
    """Connects to a cluster: `hstream://host:6570,host2`, or `hstreams://` for TLS. One reachable address is enough.

    Use `client = await connect(...)`, or `async with connect(...) as client` to close the client after the block.

    With `lazy_connect=True`, the first call connects, so the server need not be up yet.

    Takes the client options and two callbacks, each a plain or coroutine function.
    `token_provider` returns a token, or a tuple of a token and its lifetime in seconds. `name_resolver` returns the
    addresses of a host.

    `tracing` turns on OpenTelemetry spans for appends and handlers. It is `True` for the global tracer provider, or a
    `TracerProvider`.

    Raises `InvalidArgumentError` for a malformed URL or an unknown or invalid option. If it cannot connect within
    `connect_timeout_ms`, it raises `UnauthenticatedError`, or `UnavailableError` with the failure of each address.
    """
    return Connecting(
        _native.connect(url, token_provider=token_provider, name_resolver=name_resolver, tracing=tracing, **options)
    )
