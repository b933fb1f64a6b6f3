"""Tests how handlers fail, pause and shut down, and which context they see."""

import asyncio
import contextvars
import signal
import subprocess
import sys
import textwrap
from datetime import timedelta

import hstreamdb
from server_process import run
from subscription_case import SubscriptionCase
from timing import HANG_SECONDS, wait_until

TENANT = contextvars.ContextVar("tenant", default=None)


class ScriptCase(SubscriptionCase):
    def start(self, script, name):
        program = "import asyncio, os, signal, sys, time\nimport hstreamdb, hstreamdb.sync\nurl, name = sys.argv[1:]\n"
        process = subprocess.Popen(
            [sys.executable, "-u", "-c", program + textwrap.dedent(script), self.url, name],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            universal_newlines=True,
        )
        self.addCleanup(process.kill)
        return process


class Reporting(ScriptCase):
    def test_a_traceback_reaches_stderr_once_without_any_configuration(self):
        blocking = """
            with hstreamdb.sync.connect(url) as client, client.consumer(name) as consumer:
                consumer.run_records(handle)
        """
        with_asyncio = """
            async def main():
                global consumer
                async with hstreamdb.connect(url) as client, client.consumer(name) as consumer:
                    await consumer.run_records(handle)
            asyncio.run(main())
        """
        handler = """
            def handle(record):
                return consumer.stop() if record.kind == "raw" else record.value()["typo"]
        """
        for script in (blocking, with_asyncio):
            name = self.subscribe([{"n": 1}, b"end"])
            process = self.start(handler + script, name)
            _, log = process.communicate(timeout=HANG_SECONDS)
            self.assertEqual(process.returncode, 0, log)
            self.assertRegex(log, r'^the handler failed on record \d+-\d+-0 of subscription "%s" \(attempt 1\)' % name)
            self.assertRegex(log, r"(?s)Traceback.*in handle\n.*KeyError: 'typo'\n$")
            self.assertEqual(log.count("KeyError"), 1, log)

    def test_on_failure_can_be_a_coroutine_and_return_a_timedelta_or_nothing(self):
        name, tries = self.subscribe([b"1"]), []

        async def decide(failure):
            await asyncio.sleep(0)
            tries.append(failure.tries)
            return timedelta(milliseconds=1) if failure.tries == 1 else None

        async def main():
            async with self.connect() as client, client.consumer(name) as consumer:
                await consumer.run(lambda batch: 1 / 0, on_failure=decide, retries=2, retry_base_ms=1, on_error="stop")

        with self.assertLogs("hstreamdb.handler") as logged, self.assertRaises(hstreamdb.ClosedError) as caught:
            run(main())
        self.assertIsInstance(caught.exception.__cause__, ZeroDivisionError)
        # One retry that `on_failure` asked for, and the two of `retries`.
        self.assertEqual(tries, [1, 2, 3, 4])
        self.assertEqual(len(logged.records), 4)

    def test_a_failure_of_on_failure_stops_and_shows_both_exceptions(self):
        with self.client.consumer(self.subscribe([b"1"])) as consumer:
            with self.assertLogs("hstreamdb.handler") as logged, self.assertRaises(hstreamdb.ClosedError) as caught:
                consumer.run_records(lambda record: 1 / 0, on_failure=lambda failure: {}["missing"])
        self.assertIsInstance(caught.exception.__cause__, KeyError)
        self.assertIsInstance(caught.exception.__cause__.__context__, ZeroDivisionError)
        self.assertEqual([each.exc_info[0] for each in logged.records], [ZeroDivisionError, KeyError])


class Context(SubscriptionCase):
    def test_handlers_in_threads_see_a_copy_of_the_callers_variables(self):
        seen = []

        def handle(record):
            seen.append(TENANT.get())
            TENANT.set("changed")
            if len(seen) == 3:
                consumer.stop()

        token = TENANT.set("acme")
        self.addCleanup(TENANT.reset, token)
        with self.client.consumer(self.subscribe([b"1", b"2", b"3"])) as consumer:
            consumer.run_records(handle, concurrency=2)
        self.assertEqual(seen, ["acme"] * 3)

    def test_coroutines_see_the_callers_variables(self):
        name, seen = self.subscribe([b"1"]), []

        async def main():
            async with self.connect() as client, client.consumer(name) as consumer:
                TENANT.set("acme")
                await consumer.run_records(lambda record: seen.append(TENANT.get()) or consumer.stop())

        run(main())
        self.assertEqual(seen, ["acme"])


class Pausing(SubscriptionCase):
    def test_a_call_that_waits_for_the_event_loop_is_held_back_by_a_pause(self):
        name, events = self.subscribe([b"1", b"2"], order="none"), []

        async def main():
            async def handle(record):
                events.append("handler")
                if len(events) > 1:
                    return await consumer.stop()
                # This blocks the loop until the core has queued the other call.
                wait_until(lambda: consumer.stats.buffered_batches == 0)
                consumer.pause()
                asyncio.get_running_loop().call_later(0.2, lambda: events.append("resumed") or consumer.resume())

            async with self.connect() as client, client.consumer(name) as consumer:
                await consumer.run_records(handle, concurrency=2)

        run(main())
        self.assertEqual(events, ["handler", "resumed", "handler"])

    def test_next_batch_waits_during_a_pause(self):
        with self.client.consumer(self.subscribe([b"1"])) as consumer:
            consumer.pause()
            self.assertTrue(consumer.is_paused)
            wait_until(lambda: consumer.stats.buffered_batches == 1)
            with self.assertRaises(hstreamdb.errors.TimeoutError):
                consumer.next_batch(timeout=0.05)
            consumer.resume()
            self.assertFalse(consumer.is_paused)
            self.assertEqual(consumer.next_batch(timeout=HANG_SECONDS).payloads, [b"1"])


class Signals(ScriptCase):
    #: Wraps the consumer's signal handler, so that the work can outlast it.
    OBSERVER = """
        number, handled = signal.%s, []
        def stop_on_signal(consumer):
            consumer.stop_on_signal(3600)
            stop = signal.getsignal(number)
            signal.signal(number, lambda *arguments: handled.append(stop(*arguments)))
    """
    BLOCKING = """
        with hstreamdb.sync.connect(url) as client, client.consumer(name) as consumer:
            stop_on_signal(consumer)
            def work(unit):
                os.kill(os.getpid(), number)
                while not handled:
                    time.sleep(0.001)
                client.echo("the client still works")
                print("finished")
            %s
    """
    ASYNCIO = """
        async def main():
            async with hstreamdb.connect(url) as client, client.consumer(name) as consumer:
                stop_on_signal(consumer)
                async def work(unit):
                    os.kill(os.getpid(), number)
                    while not handled:
                        await asyncio.sleep(0.001)
                    await client.echo("the client still works")
                    print("finished")
                %s
        asyncio.run(main())
    """

    def test_work_in_progress_is_finished_and_acknowledged_and_the_rest_is_returned(self):
        for script, number, loop in (
            (self.BLOCKING, "SIGTERM", "consumer.run_records(work)"),
            (self.BLOCKING, "SIGINT", "consumer.run(work, concurrency=2)"),
            (self.BLOCKING, "SIGTERM", "for batch in consumer: work(batch); batch.ack()"),
            (self.ASYNCIO, "SIGINT", "await consumer.run_records(work)"),
            (self.ASYNCIO, "SIGTERM", "async for batch in consumer: await work(batch); batch.ack()"),
        ):
            with self.subTest(loop=loop):
                name = self.subscribe([b"1"])
                self.client.append(name, b"2")
                process = self.start(self.OBSERVER % number + script % loop, name)
                self.assertEqual(
                    (process.communicate(timeout=HANG_SECONDS), process.returncode), (("finished\n", ""), 0)
                )
                with self.client.consumer(name) as consumer:
                    self.assertEqual(consumer.next_batch(timeout=HANG_SECONDS).payloads, [b"2"])

    def test_an_idle_consumer_stops_and_an_earlier_handler_is_called(self):
        script = """
            signal.signal(signal.SIGTERM, lambda *_: print("own handler"))
            async def main():
                async with hstreamdb.connect(url) as client, client.consumer(name) as one, client.consumer(name) as two:
                    one.stop_on_signal(3600)
                    two.stop_on_signal(3600)
                    print("ready")
                    await asyncio.gather(one.run(print), two.run(print))
            asyncio.run(main())
        """
        process = self.start(script, self.subscribe())
        self.assertEqual(process.stdout.readline(), "ready\n")
        process.terminate()
        self.assertEqual((process.communicate(timeout=HANG_SECONDS), process.returncode), (("own handler\n", ""), 0))

    def test_a_second_signal_and_one_after_the_stop_have_their_usual_effect(self):
        for first in ("os.kill(os.getpid(), signal.SIGTERM)", "consumer.stop()"):
            script = """
                consumer = hstreamdb.sync.connect(url).consumer(name).start()
                consumer.stop_on_signal()
                %s
                print("alive")
                os.kill(os.getpid(), signal.SIGTERM)
                time.sleep(3600)
            """
            process = self.start(script % first, self.subscribe())
            self.assertEqual(
                (process.communicate(timeout=HANG_SECONDS)[0], process.returncode), ("alive\n", -signal.SIGTERM)
            )
