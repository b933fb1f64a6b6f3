"""Tests that the upstream API keeps upstream's names and defaults, also over a client of the new API."""

import unittest
from typing import Any, Awaitable, Callable, Dict

import hstreamdb
from hstreamdb import _upstream
from hstreamdb.aio.client import HStreamDBClient, insecure_client
from hstreamdb.testing import Server
from hstreamdb.types import ShardOffset, SpecialOffset
from server_process import ServerTestCase, connect, run
from test_published_bugs import consume, read_all
from timing import LONG_MS


class Names(unittest.TestCase):
    def test_upstream_names_can_be_imported_but_are_not_listed(self) -> None:
        imported: Dict[str, Any] = {}
        exec("from hstreamdb import *", imported)
        self.assertEqual(len(_upstream.__all__), 9)
        for name in _upstream.__all__:
            self.assertIs(imported[name], getattr(hstreamdb, name))
        self.assertEqual(set(hstreamdb.__all__) - set(dir(hstreamdb)), set(_upstream.__all__))

    def test_an_unknown_name_is_an_attribute_error(self) -> None:
        self.assertRaisesRegex(AttributeError, "'hstreamdb' has no attribute 'Recor'", getattr, hstreamdb, "Recor")


class Defaults(ServerTestCase):
    def with_both_clients(self, scenario: Callable[[HStreamDBClient, str], Awaitable[None]]) -> None:
        """Runs `scenario(client, stream)` with a client that has its own connections, and one that shares them."""

        async def main() -> None:
            for client in (await insecure_client(url=self.url), HStreamDBClient.over(await self.connect())):
                async with client:
                    stream = self.unique()
                    await client.create_stream(stream)
                    await scenario(client, stream)

        run(main())

    def test_creating_what_exists_fails(self) -> None:
        async def scenario(client: HStreamDBClient, stream: str) -> None:
            await client.create_subscription(stream, stream)
            with self.assertRaises(hstreamdb.AlreadyExistsError):
                await client.create_stream(stream)
            with self.assertRaises(hstreamdb.AlreadyExistsError):
                await client.create_subscription(stream, stream)
            await client.client.create_stream(stream)

        self.with_both_clients(scenario)

    def test_a_subscription_starts_with_the_next_append(self) -> None:
        async def scenario(client: HStreamDBClient, stream: str) -> None:
            await client.append(stream, [b"before"])
            await client.create_subscription(stream, stream)
            await client.append(stream, [b"after"])
            self.assertEqual([record.payload for record in await consume(client, stream, 1)], [b"after"])

        self.with_both_clients(scenario)

    def test_exact_doubles_have_no_label_and_all_numbers_are_read_as_floats(self) -> None:
        async def scenario(client: HStreamDBClient, stream: str) -> None:
            value = {"large": 2**60, "small": 1}
            await client.append(stream, [value])
            producer = client.new_producer()
            await producer.append(stream, value)
            await producer.wait_and_close()
            await client.client.append(stream, value)
            payloads = [record.payload for record in await read_all(client, stream)]
            floats = {"large": 2.0**60, "small": 1.0}
            labelled = {"large": {"$numberLong": str(2**60)}, "small": 1.0}
            self.assertEqual(repr(payloads), repr([floats, floats, labelled]))

        self.with_both_clients(scenario)

    def test_calls_fail_in_an_outage_that_the_shared_client_outlasts(self) -> None:
        server = Server()
        self.addCleanup(server.stop)

        async def main() -> None:
            shared = await connect(server.url, max_outage_ms=LONG_MS, retry_base_ms=1)
            async with HStreamDBClient.over(shared) as client:
                await client.create_stream("s")
                [shard] = await client.list_shards("s")
                server.kill()
                patient = shared.append("s", b"patient")
                with self.assertRaises(hstreamdb.UnavailableError):
                    await client.append("s", [b"single"])
                with self.assertRaises(hstreamdb.UnavailableError):
                    await client.new_producer(retry_count=-1).append("s", b"buffered")
                start = ShardOffset(specialOffset=SpecialOffset.EARLIEST)
                with self.assertRaises(hstreamdb.UnavailableError):
                    await client.with_reader("s", "r", start, 0, shard.id).__aenter__()
                server.restart()
                await patient
                self.assertEqual([record.payload for record in await read_all(client, "s")], [b"patient"])

        run(main())
