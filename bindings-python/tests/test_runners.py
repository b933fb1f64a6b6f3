"""Tests how runs fit their process: gevent, threads at exit, Ctrl-C and the cancellation of tasks."""

import asyncio
import contextlib
import importlib.util
import subprocess
import sys
import textwrap
import unittest
from typing import Any, List

import hstreamdb
from server_process import run
from subscription_case import SubscriptionCase
from timing import HANG_SECONDS


class Threads(SubscriptionCase):
    PRELUDE = """
        import atexit, os, signal, sys, threading, time
        import hstreamdb.sync
        signal.signal(signal.SIGINT, signal.default_int_handler)
        client = hstreamdb.sync.connect(sys.argv[1])
        consumer = client.consumer(sys.argv[2]).start()
        together = threading.Barrier(4)
        def work(handle):
            consumer.run_records(handle, with_context=True, concurrency=4)
    """

    def acknowledged_by(self, script: str, first_line: str = "") -> int:
        """Runs a program on a backlog, and returns how many records it has acknowledged."""
        name = self.subscribe([b"%d" % number for number in range(20)], order="none")
        program = first_line + textwrap.dedent(self.PRELUDE) + textwrap.dedent(script)
        command = [sys.executable, "-c", program, self.url, name]
        done = subprocess.run(command, capture_output=True, text=True, timeout=HANG_SECONDS)
        self.assertEqual((done.returncode, "Traceback" in done.stderr), (0, False), done.stderr)
        left: List[bytes] = []
        self.client.append(name, b"end")
        with self.client.consumer(name) as consumer:
            while b"end" not in left:
                left.extend(consumer.next_batch(HANG_SECONDS).payloads)
        return 21 - len(left)

    @unittest.skipUnless(importlib.util.find_spec("gevent"), "gevent is not installed")
    def test_greenlets_run_while_the_run_and_a_stop_wait(self) -> None:
        script = """
            def handle(record, context):
                client.echo("a call from a greenlet")
                together.wait()
                if record.payload == b"19":
                    last.set()
                    context.stopping()
                time.sleep(0.01)
            last = threading.Event()
            gevent.spawn(lambda: last.wait() and consumer.stop(None))
            work(handle)
        """
        self.assertEqual(self.acknowledged_by(script, "import gevent.monkey; gevent.monkey.patch_all()"), 20)

    def test_a_run_outlasts_the_main_thread(self) -> None:
        script = """
            seen = []
            def worker():
                threading.main_thread().join()
                work(lambda record, _: seen.append(record) or len(seen) == 20 and consumer.stop())
            threading.Thread(target=worker).start()
        """
        self.assertEqual(self.acknowledged_by(script), 20)

    def test_a_daemon_takes_no_record_after_the_close_at_exit(self) -> None:
        script = """
            together = threading.Barrier(5)
            atexit.register(client.close)
            handle = lambda _, context: (together.wait(), context.stopping())
            threading.Thread(target=work, args=[handle], daemon=True).start()
            together.wait()
        """
        self.assertEqual(self.acknowledged_by(script), 4)

    def test_work_that_succeeds_after_ctrl_c_is_acknowledged_without_a_stop(self) -> None:
        script = """
            def handle(record, context):
                if together.wait() == 0:
                    os.kill(os.getpid(), signal.SIGINT)
                context.cancelled()
            try:
                work(handle)
            except KeyboardInterrupt:
                pass
        """
        self.assertEqual(self.acknowledged_by(script), 4)


class Tasks(SubscriptionCase):
    def test_a_run_that_is_cancelled_at_any_turn_leaves_its_record_to_the_next(self) -> None:
        name, counts = self.subscribe([b"a"], max_deliveries=5), []

        async def main() -> None:
            async with self.connect() as client, client.consumer(name) as consumer:
                tasks = []
                for turns in range(8):
                    tasks.append(asyncio.ensure_future(consumer.run_records(lambda _: asyncio.Event().wait())))
                    for _ in range(turns):
                        await asyncio.sleep(0.001)
                    tasks[-1].cancel()
                    await asyncio.wait(tasks)
                await consumer.run_records(lambda record: counts.append(record.delivery_count) or consumer.stop(None))
                self.assertEqual((await consumer.stop(None)).unfinished_handlers, 0)

        run(main())
        self.assertEqual(counts, [1])

    def test_a_handler_that_outlasts_two_cancellations_of_its_run_is_acknowledged(self) -> None:
        name = self.subscribe([b"a", b"b"])

        async def main() -> None:
            async def handle(record: hstreamdb.ReceivedRecord) -> None:
                running.cancel()
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.Event().wait()
                running.cancel()
                await asyncio.wait([running])
                await client.echo("later")

            async with self.connect() as client, client.consumer(name) as consumer:
                running = asyncio.ensure_future(consumer.run_records(handle))
                await asyncio.wait([running])

        run(main())
        with self.client.consumer(name) as consumer:
            self.assertEqual(consumer.next_batch(HANG_SECONDS).payloads, [b"b"])

    def reason_of(self, handler: Any, **options: Any) -> str:
        """Returns the reason of the dead letter that `on_failure` makes of the handler's failure."""
        name = self.subscribe([b"a"], max_deliveries=5)

        async def main() -> None:
            def reject(failure: hstreamdb.HandlerFailure) -> str:
                consumer.stop()
                return "reject"

            async with self.connect() as client, client.consumer(name) as consumer:
                await consumer.run_records(handler, on_failure=reject, **options)

        with self.assertLogs("hstreamdb.handler"):
            run(main())
        return self.read(name + "_dead", 1)[0].attributes["dead-letter-reason"]

    def test_awaiting_a_cancelled_task_is_a_failure(self) -> None:
        async def handle(record: hstreamdb.ReceivedRecord) -> None:
            task = asyncio.ensure_future(asyncio.Event().wait())
            task.cancel()
            await task

        self.assertIn("CancelledError", self.reason_of(handle))

    @unittest.skipIf(sys.version_info < (3, 11), "TaskGroup needs Python 3.11")
    def test_the_reason_names_the_members_of_a_group(self) -> None:
        async def fail(text: str) -> None:
            error = ValueError(text)
            raise error from error

        async def handle(record: hstreamdb.ReceivedRecord) -> None:
            async with asyncio.TaskGroup() as group:
                group.create_task(fail("first"))
                group.create_task(fail("second"))

        self.assertRegex(self.reason_of(handle), "TaskGroup.*ValueError: first.*ValueError: second$")

    def test_concurrency_warns_once_if_the_handler_cannot_wait(self) -> None:
        async def main(result: Any) -> None:
            def handle(record: hstreamdb.ReceivedRecord) -> Any:
                return consumer.stop() if record.payload else result()

            async with self.connect() as client, client.consumer(self.subscribe([b"", b"", b"end"])) as consumer:
                await consumer.run_records(handle, concurrency=2)

        with self.assertLogs("hstreamdb.handler") as logged:
            run(main(lambda: asyncio.sleep(0)))
            run(main(object))
        self.assertEqual(sum("plain function" in line for line in logged.output), 1)
