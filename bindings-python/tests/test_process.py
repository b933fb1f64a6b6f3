"""Tests interpreter exit and forking, in separate processes."""

import asyncio
import os
import subprocess
import sys
import textwrap
import unittest

from seeding import sample
from server_process import ServerTestCase, connect, run
from timing import HANG_SECONDS


class Process(ServerTestCase):
    def script(self, text, *arguments):
        return subprocess.run(
            [sys.executable, "-X", "faulthandler", "-c", textwrap.dedent(text)] + list(arguments),
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            universal_newlines=True,
            timeout=HANG_SECONDS,
        )

    def stream(self):
        stream = self.unique()

        async def main():
            async with await self.connect() as client:
                await client.create_stream(stream)
                await client.create_subscription(stream, stream, offset="earliest")

        run(main())
        return stream

    def test_a_multiprocessing_child_sends_its_records_before_it_exits(self):
        script = """
            import atexit, multiprocessing, sys
            import hstreamdb.sync

            def child():
                global kept
                client = hstreamdb.sync.connect(sys.argv[1])
                atexit.register(client.close)
                kept, dropped = (client.producer(sys.argv[2], batch_max_age_ms=20_000).open() for _ in range(2))
                for producer in [kept, dropped] * 500:
                    producer.submit(b"x")

            multiprocessing.get_context("fork").Process(target=child).start()
            """
        stream = self.stream()
        done = self.script(script, self.url, stream)
        with self.connect_sync() as client, client.stream_reader(stream, until="latest") as reader:
            self.assertEqual((sum(map(len, reader)), done.stderr), (1000, ""))

    def test_exit_with_calls_in_flight_is_clean(self):
        script = """
            import asyncio, sys
            import hstreamdb

            async def main(url, stream):
                client = await hstreamdb.connect(url)
                producer = await client.producer(stream, batch_max_age_ms=0)
                consumer = await client.consumer(stream)
                kept.extend([client, producer, consumer])
                first = producer.append(b"x")
                kept.extend(producer.append(b"x" * 100) for _ in range(200))
                kept.extend(client.echo("x") for _ in range(50))
                kept.append(consumer.next_batch())
                await first

            kept = []
            loop = asyncio.new_event_loop()
            loop.run_until_complete(main(*sys.argv[1:3]))
            if sys.argv[3] == "close":
                loop.close()
            print("end")
            """
        stream = self.stream()
        for number in range(sample(2, 10)):
            done = self.script(script, self.url, stream, "close" if number % 2 else "leave")
            self.assertEqual((done.returncode, done.stdout), (0, "end\n"), done.stderr)
            self.assertNotIn("Fatal", done.stderr)

    def test_exit_while_threads_run_python_code_for_the_client_is_clean(self):
        script = """
            import sys, threading
            import hstreamdb, hstreamdb.sync

            url, stream, kind = sys.argv[1:4]
            client = hstreamdb.sync.connect(url)
            producer = client.producer(stream, batch_max_age_ms=0).open()
            value = {"a%d" % number: number for number in range(20)}
            producer.append(value)
            record = client.stream_reader(stream, from_="earliest").open().next_batch().records[0]
            at_work = threading.Event()

            def values():
                for _ in range(10**7):
                    at_work.set()
                    yield value

            def again_and_again(call):
                while True:
                    call()
                    at_work.set()

            work = {
                "json": lambda: again_and_again(record.json),
                "value": lambda: again_and_again(record.value),
                "row": lambda: again_and_again(record.row),
                "generator": lambda: producer.submit_many(values()),
            }[kind]
            for _ in range(2):
                threading.Thread(target=work, daemon=True).start()
            at_work.wait()
            print("end")
            """
        for kind in ("json", "value", "row", "generator"):
            with self.subTest(kind):
                done = self.script(script, self.url, self.stream(), kind)
                self.assertEqual((done.returncode, done.stdout), (0, "end\n"), done.stderr)

    def test_exit_does_not_wait_for_a_blocked_callback(self):
        done = self.script(
            """
            import atexit, sys, threading, time

            # Exit hooks run in reverse order, so this one follows the package's.
            atexit.register(lambda: print(time.monotonic() - began))
            import hstreamdb.sync

            client = hstreamdb.sync.connect(sys.argv[1])
            other = client.producer(sys.argv[2], batch_max_age_ms=3_600_000).open()
            called = threading.Event()

            def on_batch(report):
                called.set()
                other.append(b"never sent")

            producer = client.producer(sys.argv[2], batch_max_age_ms=0, on_batch=on_batch).open()
            producer.append(b"x")
            called.wait()
            while not other.pending.records:
                time.sleep(0.001)
            began = time.monotonic()
            """,
            self.url,
            self.stream(),
        )
        self.assertEqual(done.returncode, 0, done.stderr)
        # An exit hook that waits gives up after ten seconds, and no option changes that.
        self.assertLess(float(done.stdout), 9)

    @unittest.skipUnless(hasattr(os, "fork"), "there is no fork here")
    def test_a_child_that_was_forked_in_a_callback_may_connect(self):
        done = self.script(
            """
            import asyncio, os, sys
            import hstreamdb, hstreamdb.sync

            def in_child(url):
                try:
                    with hstreamdb.sync.connect(url) as own:
                        print(own.echo("child"), flush=True)
                finally:
                    os._exit(0)

            async def main(url, stream):
                children, loop = [], asyncio.get_running_loop()

                def fork(report):
                    children.append(os.fork())
                    if children[0] == 0:
                        # From Python 3.14 on, a task cannot continue in the child.
                        loop.call_soon(in_child, url)

                async with hstreamdb.connect(url) as client:
                    producer = await client.producer(stream, batch_max_age_ms=0, on_batch=fork)
                    sent = producer.append(b"x")
                    while not any(children):
                        await asyncio.sleep(0.001)
                    os.waitpid(children[0], 0)
                    await sent
                    print(await client.echo("parent"))

            asyncio.run(main(*sys.argv[1:3]))
            """,
            self.url,
            self.stream(),
        )
        self.assertEqual((done.returncode, done.stdout), (0, "child\nparent\n"), done.stderr)

    @unittest.skipUnless(hasattr(os, "fork"), "there is no fork here")
    def test_pending_receipt_of_the_parent_fails_in_a_forked_child(self):
        done = self.script(
            """
            import os, sys
            import hstreamdb, hstreamdb.sync

            client = hstreamdb.sync.connect(sys.argv[1])
            producer = client.producer(sys.argv[2], batch_max_age_ms=3_600_000).open()
            stored = producer.submit(b"1")
            producer.flush()
            stored.result()
            waiting = producer.submit(b"2")
            child = os.fork()
            if child == 0:
                try:
                    stored.result()
                    waiting.result()
                except hstreamdb.ClosedError as error:
                    print("fork" in str(error), flush=True)
                finally:
                    os._exit(0)
            os.waitpid(child, 0)
            producer.flush()
            print(waiting.result() > stored.result())
            """,
            self.url,
            self.stream(),
        )
        self.assertEqual((done.returncode, done.stdout), (0, "True\nTrue\n"), done.stderr)

    def test_an_exit_by_exception_is_clean(self):
        done = self.script(
            """
            import asyncio, sys
            import hstreamdb

            async def main():
                client = await hstreamdb.connect(sys.argv[1])
                calls = [asyncio.ensure_future(client.echo("x")) for _ in range(20)]
                raise SystemExit(7)

            asyncio.run(main())
            """,
            self.url,
        )
        self.assertEqual(done.returncode, 7, done.stderr)
        self.assertNotIn("Fatal", done.stderr)

    @unittest.skipUnless(hasattr(os, "fork"), "there is no fork here")
    def test_a_forked_child_can_use_the_old_client_and_may_connect_anew(self):
        done = self.script(
            """
            import asyncio, os, sys
            import hstreamdb

            url = sys.argv[1]
            async def connect():
                return await hstreamdb.connect(url)
            client = asyncio.run(connect())

            async def old():
                return await client.echo("old")
            async def new():
                return await (await hstreamdb.connect(url)).echo("new")

            child = os.fork()
            if child == 0:
                ok = asyncio.run(old()) == "old" and asyncio.run(new()) == "new"
                sys.stdout.flush()
                sys.exit(0 if ok else 3)
            status = os.waitpid(child, 0)[1]
            async def parent():
                return await client.echo("parent")
            print(status, asyncio.run(parent()))
            """,
            self.url,
        )
        self.assertEqual(done.stdout, "0 parent\n", done.stderr)
        self.assertEqual(done.returncode, 0, done.stderr)

    @unittest.skipUnless(hasattr(os, "fork"), "there is no fork here")
    def test_forked_child_does_not_drop_inherited_handles(self):
        # Dropping it takes locks of the runtime that a thread of the parent may have held. A function that only
        # the core still holds shows whether it was dropped.
        done = self.script(
            """
            import gc, os, sys, weakref
            import hstreamdb.sync

            def of_client():
                def token():
                    return "token"
                return hstreamdb.sync.connect(sys.argv[1], token_provider=token), weakref.ref(token)

            def of_producer():
                def on_batch(report):
                    pass
                client = hstreamdb.sync.connect(sys.argv[1])
                return client.producer(sys.argv[2], on_batch=on_batch).open(), weakref.ref(on_batch)

            handles, functions = map(list, zip(of_client(), of_producer()))
            child = os.fork()
            if child == 0:
                handles.clear()
                gc.collect()
                print([function() is not None for function in functions], flush=True)
                os._exit(0)
            os.waitpid(child, 0)
            """,
            self.url,
            self.stream(),
        )
        self.assertEqual((done.returncode, done.stdout), (0, "[True, True]\n"), done.stderr)

    def test_a_closed_loop_does_not_disturb_the_next_one(self):
        client = run(connect(self.url))
        abandoned = asyncio.new_event_loop()

        async def leave():
            return [client.echo("x") for _ in range(20)]

        futures = abandoned.run_until_complete(leave())
        abandoned.close()

        async def main():
            self.assertEqual(await client.echo("y"), "y")
            await client.close()

        run(main())
        del futures

    def test_cancelled_calls_leave_the_client_usable(self):
        async def main():
            async with await self.connect() as client:
                calls = [asyncio.ensure_future(client.echo("x")) for _ in range(50)]
                for call in calls:
                    call.cancel()
                results = await asyncio.gather(*calls, return_exceptions=True)
                for result in results:
                    self.assertIsInstance(result, asyncio.CancelledError)
                self.assertEqual(await client.echo("y"), "y")

        run(main())
