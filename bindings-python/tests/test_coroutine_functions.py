"""Tests the asyncio methods with the standard library's tools for coroutine functions and for futures."""

import ast
import asyncio
import functools
import inspect
import os
import signal
import sys
import unittest
from pathlib import Path
from typing import Any, Awaitable, Callable, List
from unittest import mock

import hstreamdb
from server_process import run
from subscription_case import SubscriptionCase, optional
from timing import HANG_SECONDS, LONG_MS

needs_tasks = unittest.skipIf(sys.version_info < (3, 10), "a future is a coroutine from Python 3.10")


class ProducerCase(SubscriptionCase):
    def stored_by(self, program: Callable[[Any], Awaitable[object]], **options: Any) -> List[bytes]:
        """Runs the program with an open producer, and returns the payloads of its stream."""
        name = self.subscribe()

        async def main() -> None:
            async with self.connect() as client, client.producer(name, **options) as producer:
                await program(producer)

        run(main())
        with self.client.stream_reader(name, until="latest") as reader:
            return [payload for batch in reader for payload in batch.payloads]


class Methods(ProducerCase):
    def test_a_method_is_a_coroutine_function_if_its_stub_is_awaitable(self) -> None:
        package = Path(hstreamdb.__file__).parent
        stubs = "".join((package / name).read_text("utf-8") for name in ("_native.pyi", "_calls.pyi"))
        for stub in ast.parse(stubs).body:
            if not isinstance(stub, ast.ClassDef) or stub.name.startswith("_"):
                continue
            cls = getattr(hstreamdb._native, stub.name.replace("Calls", ""))
            for method in stub.body:
                if not getattr(method, "name", "_").startswith("_"):
                    expected = isinstance(method, ast.AsyncFunctionDef) or "'Future'" in ast.dump(method.returns)
                    self.assertEqual(
                        inspect.iscoroutinefunction(getattr(cls, method.name)), expected, (cls, method.name)
                    )

    def test_a_bound_method_keeps_its_signature(self) -> None:
        async def program(producer: Any) -> None:
            self.assertTrue(inspect.iscoroutinefunction(producer.append))
            self.assertEqual(list(inspect.signature(producer.append).parameters)[:2], ["payload", "key"])
            self.assertFalse(inspect.iscoroutinefunction(functools.wraps(producer.append)(lambda: None)))

        self.stored_by(program)

    def test_a_method_is_a_callback_of_the_event_loop(self) -> None:
        async def main() -> None:
            name = self.subscribe()
            async with self.connect() as client, client.consumer(name) as consumer:
                loop.add_signal_handler(signal.SIGUSR1, consumer.stop)
                loop.call_soon(client.append, name, b"1")
                await consumer.run_records(lambda _: os.kill(os.getpid(), signal.SIGUSR1))
                loop.remove_signal_handler(signal.SIGUSR1)

        for module in ("asyncio", "uvloop"):
            loop = optional(module).new_event_loop()
            self.addCleanup(loop.close)
            # Only the standard loop checks the callbacks of `call_soon`.
            loop.set_debug(module == "asyncio")
            loop.slow_callback_duration = HANG_SECONDS
            loop.run_until_complete(main())

    @unittest.skipIf(sys.version_info < (3, 8), "AsyncMock needs Python 3.8")
    def test_mocks_can_be_awaited(self) -> None:
        async def program(producer: Any) -> None:
            checking = [mock.create_autospec(hstreamdb.Producer, instance=True), mock.create_autospec(producer)]
            for fake in [mock.AsyncMock(spec=hstreamdb.Producer), mock.MagicMock(spec=producer), *checking]:
                await fake.append(b"1", key="a")
                fake.append.assert_awaited_once_with(b"1", key="a")
            for fake in checking:
                with self.assertRaises(TypeError):
                    await fake.append(b"1", kye="a")
            for target in (producer, hstreamdb.Producer):
                for autospec in (None, True):
                    with mock.patch.object(target, "append", autospec=autospec, return_value=7):
                        self.assertEqual(await producer.append(b"1"), 7)
            await producer.append(b"real")

        self.assertEqual(self.stored_by(program), [b"real"])

    def test_a_patch_applies_to_one_handle(self) -> None:
        original, references = self.client.echo, sys.getrefcount(self.client)
        with self.connect_sync() as other, mock.patch.object(self.client, "echo", str.upper):
            with mock.patch.object(self.client, "echo", str.title):
                self.assertEqual(self.client.echo("ab"), "Ab")
            self.assertEqual((self.client.echo("ab"), other.echo("ab")), ("AB", "ab"))
        self.client.echo = str.upper
        self.client.echo = original
        self.assertEqual((self.client.echo("ab"), sys.getrefcount(self.client)), ("ab", references))
        self.assertRaises(AttributeError, setattr, self.client, "ehco", str.upper)


class Results(ProducerCase):
    @needs_tasks
    def test_tasks_keep_the_order_of_the_calls(self) -> None:
        async def program(producer: Any) -> None:
            appends = [producer.append(b"%d" % number) for number in range(3)]
            self.assertTrue(inspect.iscoroutine(appends[0]) and asyncio.isfuture(appends[0]))
            tasks = [asyncio.create_task(append) for append in reversed(appends)]
            self.assertIn("pending", repr(tasks))
            self.assertEqual(await asyncio.gather(*reversed(tasks)), [append.result() for append in appends])

        self.assertEqual(self.stored_by(program), [b"0", b"1", b"2"])

    @unittest.skipIf(sys.version_info < (3, 11), "TaskGroup needs Python 3.11")
    def test_a_task_group_gets_results_and_errors(self) -> None:
        async def program(producer: Any) -> None:
            with self.assertRaises(Exception) as raised:
                async with asyncio.TaskGroup() as group:
                    self.assertIsInstance(await group.create_task(producer.append(b"1")), hstreamdb.RecordId)
                    group.create_task(producer.flush_shard(0))
            self.assertIsInstance(raised.exception.exceptions[0], hstreamdb.RoutingError)

        self.assertEqual(self.stored_by(program), [b"1"])

    def test_a_future_is_not_wrapped_in_a_task(self) -> None:
        async def program(producer: Any) -> None:
            append = producer.append(b"1")
            self.assertIs(asyncio.ensure_future(append), append)
            self.assertEqual(await append, await asyncio.wait_for(append, 0))

        self.stored_by(program)

    def test_a_buffered_batch_yields_to_the_event_loop(self) -> None:
        async def main() -> None:
            name = self.subscribe([b"1", b"2"])
            async with self.connect() as client, client.consumer(name, batch_max_records=1) as consumer:
                await consumer.next_batch()
                has_yielded = asyncio.Event()
                asyncio.get_running_loop().call_soon(has_yielded.set)
                self.assertEqual((await consumer.next_batch()).payloads, [b"2"])
                self.assertTrue(has_yielded.is_set())

        run(main())

    def test_wait_returns_the_futures_themselves(self) -> None:
        async def program(producer: Any) -> None:
            for collection in (list, set, dict.fromkeys):
                appends = collection(producer.append(b"1") for _ in range(2))
                self.assertEqual(await asyncio.wait(appends), (set(appends), set()))

        self.stored_by(program)

    @needs_tasks
    def test_cancelling_a_task_cancels_its_call(self) -> None:
        async def program(producer: Any) -> None:
            for has_begun in (False, True):
                append = producer.append(b"1")
                task = asyncio.create_task(append)
                if has_begun:
                    await asyncio.sleep(0)
                task.cancel()
                await asyncio.wait([task])
                self.assertTrue(task.cancelled() and append.cancelled())

        self.assertEqual(self.stored_by(program, batch_max_age_ms=LONG_MS, delivery_timeout_ms=2 * LONG_MS), [])

    @needs_tasks
    def test_a_failure_is_unseen_until_its_task_is_asked(self) -> None:
        async def program(producer: Any, asks: bool = False) -> None:
            task = asyncio.create_task(producer.append(bytes(2 << 20)))
            self.addCleanup(task.exception)
            await asyncio.wait([task])
            if asks:
                task.exception()

        self.assertRaises(hstreamdb.InvalidArgumentError, self.stored_by, program)
        self.stored_by(functools.partial(program, asks=True))

    @needs_tasks
    def test_a_handler_can_stop_its_consumer_in_a_task(self) -> None:
        async def main() -> None:
            stops: List[Any] = []
            async with self.connect() as client, client.consumer(self.subscribe([b"1"])) as consumer:
                await consumer.run_records(lambda _: stops.append(asyncio.create_task(consumer.stop())))
                self.assertEqual((await stops[0]).unfinished_handlers, 0)

        run(main())
