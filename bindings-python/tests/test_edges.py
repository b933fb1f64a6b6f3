"""Tests edge cases: processes, event loops, threads, signals, subinterpreters and leaks."""

import asyncio
import gc
import logging
import os
import signal
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
import unittest
import weakref

import hstreamdb
import hstreamdb.sync
from hstreamdb.testing import Server
from recording_proxy import RecordingProxy
from seeding import sample
from server_process import LONG_TIMEOUTS, ServerTestCase, connect, run
from timing import HANG_SECONDS, LONG_MS, until, wait_until


async def close(client):
    await client.close()


class Scripts(ServerTestCase):
    def script(self, text, *arguments, file=False):
        """Runs a program in a new process; from a file if its children have to import it."""
        text = textwrap.dedent(text)
        command = ["-c", text]
        if file:
            folder = tempfile.TemporaryDirectory()
            self.addCleanup(folder.cleanup)
            path = os.path.join(folder.name, "program.py")
            with open(path, "w", encoding="utf-8") as program:
                program.write(text)
            command = [path]
        return subprocess.run(
            [sys.executable, "-X", "faulthandler"] + command + [self.url] + list(arguments),
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            universal_newlines=True,
            timeout=HANG_SECONDS,
        )

    def assert_prints(self, done, expected):
        self.assertEqual((done.stdout, done.returncode), (expected, 0), done.stderr)
        self.assertNotIn("Fatal", done.stderr)


class Processes(Scripts):
    def test_multiprocessing_by_fork_with_open_handles(self):
        done = self.script(
            """
            import gc, multiprocessing, sys
            import hstreamdb, hstreamdb.sync

            url = sys.argv[1]
            stream = sys.argv[2]
            client = hstreamdb.sync.connect(url)
            client.create_stream(stream)
            client.create_subscription(stream, stream, offset="earliest")
            producer = client.producer(stream, on_batch=lambda report: None).open()
            consumer = client.consumer(stream, on_event=lambda event: None).start()
            reader = client.stream_reader(stream).open()
            receipt = producer.submit(b"before")
            receipt.result()

            def child(queue):
                global client, producer, consumer, reader, receipt
                for call in (lambda: producer.append(b"x"), consumer.next_batch, reader.next_batch,
                             lambda: consumer.ack([]), producer.close):
                    try:
                        call()
                    except hstreamdb.ClosedError as error:
                        assert "fork" in str(error), error
                    else:
                        raise AssertionError(call)
                client.list_streams()
                client.close()
                # Dropped in the child, which must neither wait for the parent's threads nor touch its connections.
                del client, producer, consumer, reader
                gc.collect()
                with hstreamdb.sync.connect(url) as own:
                    own.append(stream, b"child")
                queue.put("child")

            context = multiprocessing.get_context("fork")
            for _ in range(3):
                queue = context.Queue()
                process = context.Process(target=child, args=(queue,))
                process.start()
                print(queue.get())
                process.join()
                print(process.exitcode)
            producer.append(b"after")
            got = []
            while len(got) < 5:
                batch = consumer.next_batch()
                got += batch.payloads
                batch.ack()
            print(sorted(got))
            print(consumer.stop().clean)
            client.close()
            """,
            self.unique(),
        )
        self.assert_prints(done, "child\n0\n" * 3 + "[b'after', b'before', b'child', b'child', b'child']\nTrue\n")

    def test_multiprocessing_by_spawn(self):
        done = self.script(
            """
            import multiprocessing, sys
            import hstreamdb.sync

            def child(url, queue):
                with hstreamdb.sync.connect(url) as client:
                    queue.put(client.echo("child"))

            if __name__ == "__main__":
                with hstreamdb.sync.connect(sys.argv[1]) as client:
                    context = multiprocessing.get_context("spawn")
                    queue = context.Queue()
                    process = context.Process(target=child, args=(sys.argv[1], queue))
                    process.start()
                    print(queue.get(), client.echo("parent"))
                    process.join()
                    print(process.exitcode)
            """,
            file=True,
        )
        self.assert_prints(done, "child parent\n0\n")

    def test_exit_with_threads_that_wait_is_clean(self):
        script = """
            import sys, threading
            import hstreamdb, hstreamdb.sync

            client = hstreamdb.sync.connect(sys.argv[1])
            stream = sys.argv[2]
            client.create_stream(stream)
            client.create_subscription(stream, stream)
            consumer = client.consumer(stream).start()
            reader = client.stream_reader(stream, from_="latest").open()
            producer = client.producer(stream, batch_max_age_ms=3_600_000).open()

            answers = threading.Semaphore(0)

            def echo():
                while True:
                    client.echo("x")
                    answers.release()

            for wait in (consumer.next_batch, reader.next_batch, client.events().next, lambda: producer.append(b"x"),
                         lambda: consumer.run(print), echo, echo):
                threading.Thread(target=wait, daemon=True).start()
            # The threads that began last have gone to the server and back, and the record waits for its batch.
            for _ in range(10):
                answers.acquire()
            while not producer.pending.records:
                answers.acquire()
            print("end")
            """
        for _ in range(sample(2, 10)):
            self.assert_prints(self.script(script, self.unique()), "end\n")

    def test_ctrl_c_ends_a_program_of_asyncio(self):
        done = self.script(
            """
            import asyncio, os, signal, sys, threading
            import hstreamdb

            async def main():
                async with await hstreamdb.connect(sys.argv[1]) as client:
                    await client.create_stream(sys.argv[2])
                    reader = await client.stream_reader(sys.argv[2], from_="latest")
                    threading.Timer(0.3, os.kill, (os.getpid(), signal.SIGINT)).start()
                    await reader.next_batch()

            try:
                asyncio.run(main())
            except KeyboardInterrupt:
                print("interrupted")
            """,
            self.unique(),
        )
        self.assert_prints(done, "interrupted\n")

    def test_ctrl_c_stops_handlers_in_threads(self):
        done = self.script(
            """
            import os, signal, sys, threading, time
            import hstreamdb.sync

            client = hstreamdb.sync.connect(sys.argv[1])
            stream = sys.argv[2]
            client.create_stream(stream)
            client.create_subscription(stream, stream, offset="earliest")
            client.append(stream, b"x")

            def handler(batch, context):
                print(context.is_stopping, flush=True)
                # An executor that is interrupted while it starts a thread does not wait for that one.
                while sys._current_frames()[threading.main_thread().ident].f_code.co_name != "run_in_threads":
                    time.sleep(0.001)
                os.kill(os.getpid(), signal.SIGINT)
                context.stopping()
                print(context.is_stopping, flush=True)

            try:
                client.consumer(stream).start().run(handler, with_context=True, concurrency=2)
            except KeyboardInterrupt:
                print("interrupted")
            """,
            self.unique(),
        )
        self.assert_prints(done, "False\nTrue\ninterrupted\n")

    @unittest.skipIf(sys.version_info < (3, 8), "Python 3.7 cannot create a subinterpreter")
    def test_import_in_a_subinterpreter_raises_import_error(self):
        done = self.script(
            """
            import os
            try:
                import _interpreters as interpreters
            except ImportError:
                import _xxsubinterpreters as interpreters

            code = "\\n".join([
                "import os",
                "try:",
                "    import hstreamdb",
                "except ImportError as error:",
                "    text = str(error)",
                "else:",
                "    text = 'it was imported'",
                "os.write(%d, text.encode())",
            ])
            reader, writer = os.pipe()
            first = interpreters.create()
            # Before the main interpreter has imported it, and after that.
            interpreters.run_string(first, code % writer)
            print("main interpreter only" in os.read(reader, 1000).decode())
            import hstreamdb
            interpreters.run_string(interpreters.create(), code % writer)
            print("main interpreter only" in os.read(reader, 1000).decode())
            """
        )
        self.assert_prints(done, "True\nTrue\n")


class Loops(ServerTestCase):
    def test_several_loops_in_several_threads_share_a_client(self):
        async def connect():
            return await self.connect()

        client, results = run(connect()), []

        async def work(number):
            for turn in range(20):
                text = "%d-%d" % (number, turn)
                answers = await asyncio.gather(*(client.echo(text) for _ in range(5)))
                assert answers == [text] * 5, answers
            results.append(number)

        threads = [threading.Thread(target=run, args=(work(number),)) for number in range(6)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(HANG_SECONDS)
        self.assertEqual(sorted(results), list(range(6)))

        async def close():
            await client.close()

        run(close())

    def test_a_loop_can_start_during_the_scan_for_closed_loops(self):
        client, kept = run(connect(self.url)), []

        def begin(kind=asyncio.SelectorEventLoop):
            loop = kind()
            kept.append(loop)
            self.assertEqual(loop.run_until_complete(echo()), "x")

        async def echo():
            return await client.echo("x")

        class Meddling(asyncio.SelectorEventLoop):
            meddle = False

            def is_closed(self):
                if Meddling.meddle:
                    Meddling.meddle = False
                    thread = threading.Thread(target=begin)
                    thread.start()
                    thread.join(HANG_SECONDS)
                return super().is_closed()

        begin(Meddling)
        Meddling.meddle = True
        begin()
        self.assertFalse(Meddling.meddle)
        self.assertEqual(len(kept), 3)
        for loop in kept:
            loop.close()
        run(close(client))

    def test_a_handle_that_was_opened_outside_of_a_loop_can_still_be_opened(self):
        client = run(connect(self.url))
        stream = self.unique()

        async def main():
            await client.create_stream(stream)
            await client.create_subscription(stream, stream)

        run(main())
        handles = [client.producer(stream), client.consumer(stream), client.stream_reader(stream)]
        for handle in handles:
            with self.assertRaisesRegex(RuntimeError, "no running event loop"):
                handle.__aenter__()

        async def open_all():
            for handle in handles:
                self.assertIs(await handle, handle)
            nowhere = client.producer(self.unique())
            with self.assertRaises(hstreamdb.NotFoundError):
                await nowhere
            with self.assertRaisesRegex(hstreamdb.ClosedError, "failed to open"):
                await nowhere
            await client.close()

        run(open_all())

    def test_uvloop(self):
        try:
            import uvloop
        except ImportError:
            self.skipTest("uvloop is not installed")

        async def main():
            async with await self.connect() as client:
                stream = self.unique()
                await client.create_stream(stream)
                async with client.producer(stream) as producer:
                    ids = await asyncio.gather(*[producer.append(b"%d" % n) for n in range(500)])
                got = []
                async with client.single_shard_reader(stream, until="latest") as reader:
                    async for batch in reader:
                        got.extend(batch.ids)
                assert got == ids
                try:
                    await asyncio.wait_for((await client.stream_reader(stream, from_="latest")).next_batch(), 0.05)
                except asyncio.TimeoutError:
                    return "timeout"

        loop = uvloop.new_event_loop()
        try:
            self.assertEqual(loop.run_until_complete(asyncio.wait_for(main(), HANG_SECONDS)), "timeout")
        finally:
            loop.close()

    def test_closing_a_loop_loses_no_in_flight_batch(self):
        client = self.connect_sync()
        stream, subscription = self.unique(), self.unique("sub")
        client.create_stream(stream)
        client.create_subscription(subscription, stream, offset="earliest")
        client.append(stream, b"1")

        async def start():
            own = await self.connect()
            return own, await own.consumer(subscription)

        loop = asyncio.new_event_loop()
        own, consumer = loop.run_until_complete(start())
        left = consumer._pull.__self__ is consumer and loop.create_task(consumer.next_batch())
        loop.call_soon(loop.stop)
        loop.run_forever()
        left.cancel()
        loop.run_until_complete(asyncio.wait([left]))
        loop.close()
        # The loop object still exists. Its queued results are returned by the first call on another loop.

        async def go_on():
            batch = await consumer.next_batch()
            batch.ack()
            await own.close()
            return batch.payloads

        self.assertEqual(run(go_on()), [b"1"])
        client.close()


class Room(unittest.TestCase):
    def test_cancelled_appends_that_wait_for_room_are_not_stored(self):
        server = Server()
        self.addCleanup(server.stop)

        async def cancelled(client, method, **options):
            name = method.lstrip("_")
            await client.create_stream(name)
            producer = await client.producer(name, batch_max_age_ms=0, flow_control_records=1)
            await producer.append(b"0")
            server.pause()
            try:
                sent = producer.append(b"1")
                waiting = [getattr(producer, method)([b"%d" % number], **options) for number in (2, 3, 4)]
                self.assertEqual(producer.pending.records, 4)
                # The last one is not cancelled.
                for each in waiting[:2]:
                    each.cancel()
                await until(lambda: producer.pending.records == 2)
            finally:
                server.resume()
            await sent
            await waiting[2]
            await producer.close()
            async with client.single_shard_reader(name, until="latest") as reader:
                return [payload async for batch in reader for payload in batch.payloads]

        async def main():
            async with await hstreamdb.connect(server.url, silence_timeout_ms=0, **LONG_TIMEOUTS) as client:
                self.assertEqual(await cancelled(client, "append_many"), [b"0", b"1", b"4"])
                self.assertEqual(await cancelled(client, "_post", tag=1), [b"0", b"1", b"4"])

        run(main())


class Wire(unittest.TestCase):
    """Tests what the server sees when the caller cancels a call."""

    def setUp(self):
        self.server = Server()
        self.addCleanup(self.server.stop)
        self.proxy = RecordingProxy(self.server.port)
        self.addCleanup(self.proxy.close)
        # Disable background calls.
        self.options = {
            "silence_timeout_ms": 0,
            "node_check_interval_ms": 0,
            "discovery_interval_ms": LONG_MS,
            **LONG_TIMEOUTS,
        }
        self.options["host_mapping"] = {"127.0.0.1:%d" % self.server.port: "127.0.0.1:%d" % self.proxy.port}

    def test_cancelled_calls_are_reset_on_the_wire(self):
        async def main():
            async with await hstreamdb.connect(self.proxy.url, **self.options) as client:

                async def by_wait_for():
                    with self.assertRaises(asyncio.TimeoutError):
                        await asyncio.wait_for(client.echo("y"), 0.2)

                async def by_cancel():
                    calls = self.proxy.calls
                    task = asyncio.ensure_future(client.list_streams())
                    await until(lambda: self.proxy.calls > calls)
                    task.cancel()

                async def by_timeout():
                    with self.assertRaises(TimeoutError):
                        async with asyncio.timeout(0.2):
                            await client.echo("z")

                await client.echo("x")
                self.proxy.hold_answers()
                ways = [by_wait_for, by_cancel] + ([by_timeout] if hasattr(asyncio, "timeout") else [])
                for give_up in ways:
                    await self.is_reset(give_up)
                self.proxy.let_answers_go()
                self.assertEqual(await client.echo("again"), "again")

        run(main())

    async def is_reset(self, give_up):
        calls, resets = self.proxy.calls, self.proxy.resets
        while self.proxy.calls == calls:
            # On a busy machine a call may be cancelled before it is sent.
            await give_up()
        await until(lambda: self.proxy.resets - resets >= self.proxy.calls - calls)

    def test_an_interrupted_call_is_reset_on_the_wire(self):
        if threading.current_thread() is not threading.main_thread():
            self.skipTest("signals go to the main thread")
        client = hstreamdb.sync.connect(self.proxy.url, **self.options)
        client.echo("x")
        self.proxy.hold_answers()
        calls, resets = self.proxy.calls, self.proxy.resets

        def interrupt():
            wait_until(lambda: self.proxy.calls > calls)
            os.kill(os.getpid(), signal.SIGINT)

        thread = threading.Thread(target=interrupt)
        with self.assertRaises(KeyboardInterrupt):
            thread.start()
            client.echo("y")
        thread.join()
        wait_until(lambda: self.proxy.resets > resets)
        self.proxy.let_answers_go()
        self.assertEqual(client.echo("again"), "again")
        client.close()


class Logs(unittest.TestCase):
    class Slow(logging.Handler):
        """Blocks the thread that forwards log lines."""

        def __init__(self):
            super().__init__()
            self.lines, self.entered, self.let_go = [], threading.Event(), threading.Event()

        def emit(self, record):
            self.lines.append((record.name, record.getMessage()))
            self.entered.set()
            self.let_go.wait()

    def test_core_logs_arrive_and_a_slow_log_handler_blocks_no_call(self):
        server = Server()
        self.addCleanup(server.stop)
        handler, logger = self.Slow(), logging.getLogger("hstreamdb")
        self.addCleanup(handler.let_go.set)
        logger.addHandler(handler)
        self.addCleanup(logger.removeHandler, handler)
        client = hstreamdb.sync.connect(server.url)
        client.create_stream("s")
        client.create_subscription("s", "s")
        consumer = client.consumer("s").start()
        runner = threading.Thread(target=lambda: consumer.run_records(print, batch_max_records=5), daemon=True)
        runner.start()
        # The core logs that batch limits have no effect.
        self.assertTrue(handler.entered.wait(HANG_SECONDS))
        self.assertTrue(handler.lines[0][0].startswith("hstreamdb."), handler.lines)
        for number in range(20):
            self.assertEqual(client.echo(str(number)), str(number))
        handler.let_go.set()
        consumer.stop()
        runner.join(HANG_SECONDS)
        client.close()


class Leaks(ServerTestCase):
    def assert_collected(self, references):
        deadline = time.monotonic() + HANG_SECONDS
        # A client thread may hold a reference briefly.
        while any(reference() is not None for reference in references):
            self.assertLess(time.monotonic(), deadline, references)
            gc.collect()
            time.sleep(0.005)

    def test_an_object_whose_methods_are_called_back_is_collected(self):
        stream, url = self.unique(), self.url

        class Application:
            def __init__(self):
                self.client = hstreamdb.sync.connect(url, token_provider=self.token, name_resolver=self.resolve)
                self.client.create_stream(stream)
                self.client.create_subscription(stream, stream)
                self.unopened = self.client.producer(stream, on_batch=self.on_report)
                with self.client.producer(stream, on_batch=self.on_report) as self.producer:
                    self.producer.append(b"x")
                with self.client.consumer(stream, on_event=self.on_report) as self.consumer:
                    pass
                # Closed by the client alone.
                self.other = self.client.consumer(stream, on_event=self.on_report).start()
                self.client.close()

            def token(self):
                return "token"

            def resolve(self, host):
                return [host]

            def on_report(self, _):
                pass

        self.assert_collected([weakref.ref(Application())])

    def test_closing_a_handle_releases_its_callback(self):
        class Callback:
            def __call__(self, _):
                pass

        stream, told, heard = self.unique(), Callback(), Callback()
        references = [weakref.ref(told), weakref.ref(heard)]
        with self.connect_sync() as client:
            client.create_stream(stream)
            client.create_subscription(stream, stream)
            with client.producer(stream, on_batch=told) as producer, client.consumer(
                stream, on_event=heard
            ) as consumer:
                producer.append(b"x")
                del told, heard
            self.assert_collected(references)
            self.assertEqual((producer.stream, consumer.subscription), (stream, stream))

    def test_a_published_producer_is_collected_after_it_was_closed(self):
        async def main():
            async with await hstreamdb.insecure_client(url=self.url) as client:
                stream = self.unique()
                await client.create_stream(stream)
                producer = client.new_producer()
                await producer.append(stream, b"x")
                await producer.wait_and_close()
                reference = weakref.ref(producer)
                del producer
                # The loop still references the last steps of its tasks.
                await asyncio.sleep(0)
                self.assert_collected([reference])

        run(main())
