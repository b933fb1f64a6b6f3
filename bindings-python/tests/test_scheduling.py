"""Tests which handlers run at the same time, and how they share the event loop."""

import asyncio
import collections
import contextvars
import threading
import time
import weakref
from typing import Any, DefaultDict, List, Set, Tuple

import hstreamdb
from server_process import run
from subscription_case import SubscriptionCase
from timing import HANG_SECONDS

TENANT = contextvars.ContextVar("tenant", default="caller")


def numbers(count: int) -> List[bytes]:
    return [b"%d" % number for number in range(count)]


class Concurrency(SubscriptionCase):
    def test_the_records_of_one_batch_occupy_all_tasks(self) -> None:
        async def main(**options: Any) -> Tuple[int, List[bytes]]:
            name = self.subscribe(numbers(100), ["key%d" % number for number in range(100)], **options)
            running: Set[bytes] = set()
            counts, done, full = [], [], asyncio.Event()

            async def handle(record: hstreamdb.ReceivedRecord) -> None:
                running.add(record.payload)
                counts.append(len(running))
                if len(running) == 20:
                    full.set()
                await full.wait()
                await asyncio.sleep(0.001)
                running.remove(record.payload)
                done.append(record.payload)
                if len(done) == 100:
                    await consumer.stop()

            async with self.connect() as client, client.consumer(name) as consumer:
                await consumer.run_records(handle, concurrency=20)
            return max(counts), sorted(done, key=int)

        self.assertEqual(run(main(order="none")), (20, numbers(100)))
        self.assertEqual(run(main()), (20, numbers(100)))

    def test_threads_run_different_keys_at_once_and_each_key_in_order(self) -> None:
        name = self.subscribe(numbers(40), list("abcd") * 10)
        seen: DefaultDict[str, List[int]] = collections.defaultdict(list)
        together = threading.Barrier(4, timeout=HANG_SECONDS)

        def handle(record: hstreamdb.ReceivedRecord) -> None:
            seen[record.key].append(int(record.payload))
            together.wait()
            if record.payload == b"39":
                consumer.stop()

        with self.client.consumer(name) as consumer:
            consumer.run_records(handle, concurrency=8, on_error="stop")
        self.assertEqual(seen, {key: list(range(first, 40, 4)) for first, key in enumerate("abcd")})


class EventLoop(SubscriptionCase):
    def test_handlers_that_never_wait_let_other_callbacks_run(self) -> None:
        name, events = self.subscribe(numbers(100)), []

        async def main(task_factory: Any) -> None:
            loop = asyncio.get_running_loop()

            def handle(record: hstreamdb.ReceivedRecord) -> None:
                events.append("handler")
                loop.call_soon(events.append, "callback")
                time.sleep(0.001)
                if record.payload == b"99":
                    consumer.stop()

            loop.set_task_factory(task_factory)
            async with self.connect() as client, client.consumer(name) as consumer:
                await consumer.run_records(handle)

        run(main(getattr(asyncio, "eager_task_factory", None)))
        self.assertEqual(events.count("handler"), 100)
        self.assertNotIn("handler" * 6, "".join(events))

    def test_each_call_has_its_own_variables_and_each_waiting_call_its_own_task(self) -> None:
        name, seen, tasks = self.subscribe(numbers(6)), [], set()

        async def main() -> None:
            async def handle(record: hstreamdb.ReceivedRecord) -> None:
                before, token = TENANT.get(), TENANT.set(record.payload.decode())
                if record.payload in (b"2", b"3", b"5"):
                    tasks.add(asyncio.current_task())
                    with self.assertRaises(asyncio.TimeoutError):
                        await asyncio.wait_for(asyncio.Event().wait(), 0.001)
                seen.append((before, TENANT.get()))
                if record.payload == b"5":
                    TENANT.reset(token)
                    await consumer.stop()

            async with self.connect() as client, client.consumer(name) as consumer:
                await consumer.run_records(handle, on_error="stop")
            self.assertEqual(TENANT.get(), "caller")

        run(main())
        self.assertEqual((seen, len(tasks)), ([("caller", str(number)) for number in range(6)], 3))

    def test_no_call_inherits_what_another_has_tied_to_its_task(self) -> None:
        async def main(by_task: Any) -> None:
            inherited = []

            async def handle(record: hstreamdb.ReceivedRecord) -> None:
                inherited.append(by_task.setdefault(asyncio.current_task(), record.payload) != record.payload)

            async with self.connect() as client, client.consumer(self.subscribe(numbers(20))) as consumer:
                await consumer.run_records(handle, until_caught_up=True)
            self.assertEqual(inherited, [False] * 20)

        run(main({}))
        run(main(weakref.WeakKeyDictionary()))

    def test_a_job_whose_handler_was_cancelled_returns_after_the_backoff(self) -> None:
        name = self.unique()
        self.client.create_queue(name, backoff_base_ms=1, ack_timeout_secs=3600)
        self.client.append(name, b"job")

        async def main() -> None:
            async def handle(record: hstreamdb.ReceivedRecord) -> None:
                if record.delivery_count == 1:
                    asyncio.current_task().cancel()
                await asyncio.sleep(0)
                await consumer.stop()

            async with self.connect() as client, client.consumer(name) as consumer:
                await consumer.run_records(handle)

        with self.assertLogs("hstreamdb.handler"):
            run(main())

    def test_the_run_continues_after_a_handler_was_cancelled(self) -> None:
        name, seen = self.subscribe(numbers(2)), []

        async def main() -> None:
            async def handle(record: hstreamdb.ReceivedRecord) -> None:
                if record.payload == b"0":
                    asyncio.current_task().cancel()
                await asyncio.sleep(0)
                seen.append(record.payload)
                await consumer.stop()

            async with self.connect() as client, client.consumer(name) as consumer:
                await consumer.run_records(handle, on_error="acknowledge")

        with self.assertLogs("hstreamdb.handler"):
            run(main())
        self.assertEqual(seen, [b"1"])
        with self.client.consumer(name) as consumer:
            self.assertEqual(consumer.next_batch(HANG_SECONDS).payloads, [b"0"])
