"""Tests the client: resources, options, closing and errors."""

import asyncio
import inspect
import pickle
import socket
import unittest

import hstreamdb
from hstreamdb import _native, errors
from hstreamdb.aio.errors import as_published
from server_process import LONG_TIMEOUTS, ServerTestCase, connect, run
from timing import LONG_MS


class Resources(ServerTestCase):
    def test_refusals_of_the_server_are_typed(self):
        async def main():
            async with await self.connect() as client:
                stream = self.unique()
                await client.create_stream(stream)
                with self.assertRaises(hstreamdb.AlreadyExistsError) as caught:
                    await client.create_stream(stream, if_not_exists=False)
                self.assertEqual(caught.exception.kind, "already_exists")
                self.assertEqual(caught.exception.status, 6)
                self.assertIn(stream, str(caught.exception))
                self.assertFalse(caught.exception.may_have_been_applied)
                missing = self.unique()
                with self.assertRaises(hstreamdb.NotFoundError) as caught:
                    await client.delete_stream(missing)
                self.assertIsInstance(caught.exception, hstreamdb.HStreamError)
                with self.assertRaises(hstreamdb.NotFoundError):
                    await client.producer(missing)

        run(main())

    def test_two_event_loops_share_a_client(self):
        client = run(connect(self.url))

        async def echo(text):
            return await client.echo(text)

        self.assertEqual(run(echo("one")), "one")
        self.assertEqual(run(echo("two")), "two")

        async def close():
            await client.close()

        run(close())


class Connecting(ServerTestCase):
    def test_a_client_is_awaited_or_entered(self):
        async def main():
            async with self.connect() as client:
                self.assertEqual(await client.echo("x"), "x")
            self.assertTrue(client.is_closed)
            with self.assertRaises(hstreamdb.InvalidArgumentError):
                async with hstreamdb.connect("ftp://x"):
                    pass
            connecting = self.connect()
            with self.assertRaisesRegex(AttributeError, "await"):
                connecting.create_stream("s")
            client = await connecting
            self.assertTrue(connecting.done())
            await client.close()

        run(main())


class Options(ServerTestCase):
    def test_unknown_and_wrong_options_are_refused_where_they_are_written(self):
        async def main():
            with self.assertRaises(hstreamdb.InvalidArgumentError) as caught:
                self.connect(no_such_option=1)
            self.assertIn("request_timeout_ms", str(caught.exception))
            async with await self.connect() as client:
                for make in (client.producer, client.consumer, client.stream_reader):
                    with self.assertRaises(hstreamdb.InvalidArgumentError) as caught:
                        make("x", no_such_option=1)
                    self.assertIn("no_such_option", str(caught.exception))
                # The last error lists the reader options in their Python spelling.
                self.assertIn("from_, until", str(caught.exception))
                with self.assertRaises(hstreamdb.InvalidArgumentError):
                    client.producer("x", batch_max_records="many")
                with self.assertRaises(TypeError):
                    client.producer("x", batch_max_records=object())
                with self.assertRaises(hstreamdb.InvalidArgumentError):
                    client.create_stream("x", no_such_option=1)
                client.producer("x", batch_max_records=None)

        run(main())

    def test_the_only_edition_is_2028(self) -> None:
        self.connect_sync(edition=2028).close()
        self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "edition", self.connect_sync, edition=2027)

    def test_the_stub_names_every_option(self):
        import os
        import re

        text = ""
        for stub in ("_native.pyi", "_options.pyi"):
            with open(os.path.join(os.path.dirname(hstreamdb.__file__), stub), encoding="utf-8") as file:
                text += file.read()
        table = _native.option_table()
        self.assertGreater(len(table), 20)
        for option in table:
            self.assertTrue(option["doc"])
            self.assertTrue(re.search(r"\n    %s_?: " % option["name"], text), option["name"])
        for name, member in vars(_native).items():
            if inspect.isclass(member) and not name.startswith("_"):
                self.assertIn("class %s" % name, text)


class Errors(unittest.TestCase):
    def test_every_kind_of_the_core_is_exported_below_one_base(self):
        self.assertGreaterEqual(len(_native.ERROR_CLASSES), 16)
        for each in _native.ERROR_CLASSES:
            self.assertTrue(issubclass(each, hstreamdb.HStreamError))
            self.assertIs(getattr(errors, each.__name__), each)
            self.assertIn(each.__name__, errors.__all__)
            self.assertEqual(each.__module__, "hstreamdb.errors")
            self.assertTrue(each.kind and each.__doc__)

    def test_an_unreachable_server_is_an_error_after_the_connect_timeout(self) -> None:
        async def main(port: int) -> None:
            await hstreamdb.connect("hstream://127.0.0.1:%d" % port, **{**LONG_TIMEOUTS, "connect_timeout_ms": 200})

        # The socket refuses connections, and keeps other tests' servers off its port.
        with socket.socket() as reserved, self.assertRaises(hstreamdb.HStreamError) as caught:
            reserved.bind(("127.0.0.1", 0))
            port = reserved.getsockname()[1]
            run(main(port))
        self.assertIn(caught.exception.kind, ("unavailable", "timeout"))
        self.assertIn(str(port), str(caught.exception))

    def test_a_wrong_url_is_an_invalid_argument(self):
        async def main(url):
            await hstreamdb.connect(url)

        for url in ("", "ftp://127.0.0.1", "hstream://", "hstream://127.0.0.1:notaport"):
            with self.assertRaises(hstreamdb.InvalidArgumentError, msg=url):
                run(main(url))

    def test_errors_keep_class_and_attributes_when_pickled(self):
        async def main():
            await hstreamdb.connect("ftp://x")

        with self.assertRaises(hstreamdb.InvalidArgumentError) as caught:
            run(main())
        error = caught.exception
        error.extra = {"a": [1]}
        error.ids = [hstreamdb.RecordId(1, 2, 3), None]
        copy = pickle.loads(pickle.dumps(error))
        self.assertIs(type(copy), type(error))
        self.assertEqual(str(copy), str(error))
        self.assertEqual(vars(copy), vars(error))
        self.assertEqual(copy.kind, "invalid_argument")
        for each in _native.ERROR_CLASSES:
            self.assertIs(type(pickle.loads(pickle.dumps(each("x")))), each)
            published = pickle.loads(pickle.dumps(as_published(each("x"))))
            self.assertIsInstance(published, each)
            self.assertEqual(published.args, ("x",))

    def test_connect_without_an_event_loop_suggests_the_sync_api(self):
        with self.assertRaises(RuntimeError) as caught:
            hstreamdb.connect("hstream://127.0.0.1:1")
        self.assertIn("hstreamdb.sync", str(caught.exception))


class Closing(ServerTestCase):
    def test_closing_twice_is_harmless_and_use_after_it_is_a_closed_error(self):
        async def main():
            client = await self.connect()
            stream, subscription = self.unique(), self.unique("sub")
            await client.create_stream(stream)
            await client.create_subscription(subscription, stream)

            producer = await client.producer(stream)
            await producer.append(b"x")
            report = await producer.close()
            self.assertEqual((report.failed, report.unresolved), (0, 0))
            await producer.close(timeout=1)
            with self.assertRaises(hstreamdb.ClosedError):
                await producer.append(b"y")

            consumer = await client.consumer(subscription)
            await consumer.stop()
            await consumer.stop(timeout=1)

            reader = await client.stream_reader(stream, from_="earliest")
            await reader.close()
            await reader.close()

            await client.close()
            await client.close(timeout=1)
            with self.assertRaises(hstreamdb.ClosedError):
                await client.list_streams()
            self.assertTrue(client.is_closed)
            with self.assertRaises(ValueError):
                client.close(timeout=-1)

        run(main())

    def test_unopened_handle_error_names_the_open_method(self):
        async def main():
            async with await self.connect() as client:
                producer = client.producer("x")
                with self.assertRaises(hstreamdb.ClosedError) as caught:
                    producer.append(b"x")
                self.assertIn("`async with`, or `await producer.open()`", str(caught.exception))
                with self.assertRaisesRegex(hstreamdb.ClosedError, r"await consumer\.start\(\)"):
                    await client.consumer("x").next_batch()
                await producer.close()
                with self.assertRaises(hstreamdb.ClosedError):
                    await producer

        run(main())

    def test_leaving_the_block_waits_for_in_flight_appends(self):
        async def main():
            async with await self.connect() as client:
                stream = self.unique()
                await client.create_stream(stream)
                async with client.producer(stream, batch_max_age_ms=LONG_MS) as producer:
                    futures = [producer.append(b"%d" % n) for n in range(10)]
                await asyncio.gather(*futures)
                # An error inside the block propagates.
                with self.assertRaises(KeyError):
                    async with client.producer(stream):
                        raise KeyError

        run(main())

    def test_flush_does_not_wait_for_the_age_of_a_batch(self):
        async def main():
            async with await self.connect() as client:
                stream = self.unique()
                await client.create_stream(stream)
                async with client.producer(stream, batch_max_age_ms=LONG_MS) as producer:
                    future = producer.append(b"x")
                    await producer.flush()
                    await future

        run(main())
