"""The upstream API: asyncio clients, producers and consumers compatible with `hstreamdb` 0.5.0."""
