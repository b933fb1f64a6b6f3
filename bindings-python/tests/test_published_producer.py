"""Tests what the buffered producer of the upstream API accepts, rejects and reports."""

import asyncio
import unittest

import hstreamdb
from hstreamdb.testing import Server
from server_process import ServerTestCase, run
from test_published_bugs import Reports, read_all


class Appending(ServerTestCase):
    def published(self, scenario, server=None):
        """Runs `scenario(client, stream, producer, reports)`."""

        async def main():
            async with await hstreamdb.insecure_client(url=(server or self).url) as client:
                stream, reports = self.unique(), Reports()
                await client.create_stream(stream)
                producer = client.new_producer(append_callback=reports, retry_count=-1)
                await scenario(client, stream, producer, reports)

        run(main())

    def test_many_large_records_without_a_pause_are_all_taken(self):
        async def scenario(client, stream, producer, reports):
            # In total more than the flow-control limit.
            for _ in range(450):
                await producer.append(stream, b"x" * 250_000)
            await producer.wait_and_close()
            self.assertEqual((len(reports.stored), reports.bad), (450, []))

        self.published(scenario)

    def test_invalid_key_fails_only_its_own_record(self):
        async def scenario(client, stream, producer, reports):
            await producer.append(stream, b"before", key="k")
            with self.assertRaises(TypeError):
                await producer.append(stream, b"number", key=5)
            await producer.append(stream, {"no": "UTF-8"}, key="\ud800")
            await producer.append(stream, b"after", key="k")
            await producer.wait_and_close()
            ((_, (failed,), error),) = reports.bad
            self.assertEqual((failed.payload, failed.key), ({"no": "UTF-8"}, "\ud800"))
            self.assertIsInstance(error, ValueError)
            self.assertEqual(reports.stored, [b"before", b"after"])
            self.assertEqual([record.payload for record in await read_all(client, stream)], [b"before", b"after"])

        self.published(scenario)

    def test_a_misfit_fails_only_its_own_record(self) -> None:
        async def scenario(client, stream, producer, reports):
            declared = stream.replace("-", "_") + "_declared"
            await client.client.execute(f"CREATE STREAM {declared} (n INTEGER)")
            for n in (1, "two", 3):
                await producer.append(declared, {"n": n})
            await producer.wait_and_close()
            ((_, (failed,), error),) = reports.bad
            self.assertEqual(failed.payload, {"n": "two"})
            self.assertIsInstance(error, hstreamdb.InvalidArgumentError)
            self.assertEqual([record.payload for record in await read_all(client, declared)], [{"n": 1}, {"n": 3}])

        self.published(scenario)

    def test_flow_control_applies_to_appends_between_pauses(self):
        server = Server()
        self.addCleanup(server.stop)

        async def scenario(client, stream, producer, reports):
            producer._options["flow_control_records"] = 10
            await producer.append(stream, b"0")
            await producer.flushall()
            server.kill()
            taken = 1
            with self.assertRaises(asyncio.TimeoutError):
                while taken < 1000:
                    taken += 1
                    await asyncio.wait_for(producer.append(stream, b"%d" % (taken - 1)), 0.2)
                    # Yield explicitly: from Python 3.12 on, `wait_for` does not.
                    await asyncio.sleep(0)
            self.assertLess(taken, 20)
            server.restart()
            await producer.wait_and_close()
            # This includes the record whose caller timed out, because it was already queued.
            self.assertEqual(reports.stored, [b"%d" % number for number in range(taken)])

        self.published(scenario, server)

    def test_append_overtaken_by_close_raises_closed_error(self):
        async def scenario(client, stream, producer, reports):
            first = asyncio.ensure_future(producer.append(stream, b"x"))
            await asyncio.sleep(0)
            await producer.wait_and_close()
            with self.assertRaises(hstreamdb.ClosedError):
                await first
            self.assertEqual((reports.stored, await read_all(client, stream)), ([], []))

        self.published(scenario)

    def test_post_outside_of_an_event_loop_sends_no_record(self):
        async def scenario(client, stream, producer, reports):
            async with client.client.producer(stream) as new:
                loop = asyncio.get_event_loop()
                with self.assertRaises(RuntimeError):
                    await loop.run_in_executor(None, lambda: new._post([b"x"], tag=1))
            self.assertEqual(await read_all(client, stream), [])

        self.published(scenario)


if __name__ == "__main__":
    unittest.main()
