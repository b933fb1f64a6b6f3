"""The Python adapter's commands for handler scenarios: scripted handlers in each runner, and their events."""

import asyncio
import collections
import concurrent.futures
import contextlib
import contextvars
import logging
import threading
import time
from typing import Any, Counter, Dict, Iterator, List, Optional, Set, Tuple

import hstreamdb

POLL_SECONDS = 0.005
BLOCK_SECONDS = 0.1
#: Each call sets it.
MARK = contextvars.ContextVar("mark", default=False)


def fail() -> None:
    raise ValueError("bad record") from KeyError("root cause")


async def fail_later() -> None:
    fail()


class Workers:
    """The commands, and what all workers share."""

    url: Any
    client: Any

    def __init__(self) -> None:
        self.workers: Dict[str, Worker] = {}
        self.log: List[Dict[str, Any]] = []
        self.calls: Counter[str] = collections.Counter()
        self.released: Set[str] = set()
        self.is_closing = False
        self.lock = threading.Lock()
        self.blocking_client: Any = None
        self.client_options: Dict[str, Any] = {}

    async def work(
        self,
        worker: str,
        runner: str,
        subscription: str,
        options: Dict[str, Any],
        consumer_options: Dict[str, Any],
        batches: bool,
        on_failure: Optional[str],
        script: Dict[str, List[str]],
    ) -> None:
        # The scripts fail on purpose.
        logging.getLogger("hstreamdb.handler").disabled = True
        if runner == "asyncio":
            consumer = await self.client.consumer(subscription, **consumer_options)
        else:
            self.blocking_client = self.blocking_client or hstreamdb.sync.connect(self.url, **self.client_options)
            consumer = self.blocking_client.consumer(subscription, **consumer_options).start()
        if on_failure:
            options["on_failure"] = lambda _: self.log.append({"event": "asked " + worker}) or on_failure
        self.workers[worker] = Worker(self, worker, consumer, script)
        self.workers[worker].start(consumer.run if batches else consumer.run_records, options)

    async def release(self, call: str) -> None:
        self.released.add(call)

    async def stop_work(self, worker: str, timeout_ms: int) -> None:
        await self.workers[worker].stop(timeout_ms / 1000)

    async def events(self) -> Dict[str, Any]:
        return {"events": list(self.log)}

    def close_workers(self, timeout: float) -> None:
        self.is_closing = True
        if self.blocking_client:
            self.blocking_client.close(timeout)


class Worker:
    """A consumer and its run."""

    def __init__(self, shared: Workers, name: str, consumer: Any, script: Dict[str, List[str]]) -> None:
        self.shared, self.name, self.consumer, self.script = shared, name, consumer, script
        self.is_blocking = isinstance(consumer, hstreamdb.sync.SyncConsumer)
        self.contexts: Dict[str, hstreamdb.HandlerContext] = {}
        self.threads = concurrent.futures.ThreadPoolExecutor(4)

    def in_background(self, method: Any, *arguments: Any, **options: Any) -> Any:
        if self.is_blocking:
            return self.threads.submit(method, *arguments, **options)
        return asyncio.ensure_future(method(*arguments, **options))

    def start(self, run: Any, options: Dict[str, Any]) -> None:
        def log(future: Any) -> None:
            failed = future.cancelled() or future.exception() is not None
            self.shared.log.append({"event": "finished " + self.name, "failed": failed})

        handler = self.handle_now if self.is_blocking else self.handle
        self.in_background(run, handler, with_context=True, **options).add_done_callback(log)

    async def stop(self, timeout: float) -> None:
        def log(future: Any) -> None:
            signalled = [name for name, context in self.contexts.items() if context.is_cancelled]
            self.shared.log.append(
                {"event": "stopped " + self.name, **future.result()._asdict(), "signalled": signalled}
            )

        self.in_background(self.consumer.stop, timeout).add_done_callback(log)
        while self.consumer.state not in ("stopping", "closed"):
            await asyncio.sleep(POLL_SECONDS)

    @contextlib.contextmanager
    def call(self, work: Any, context: hstreamdb.HandlerContext) -> Iterator[Tuple[str, List[str]]]:
        """Logs the begin and the end of a call, and yields its name and actions."""
        shared = self.shared
        payloads = b",".join(work.payloads if isinstance(work, hstreamdb.ReceivedBatch) else [work.payload]).decode()
        with shared.lock:
            shared.calls[payloads] += 1
            name = "%s#%d" % (payloads, shared.calls[payloads])
            self.contexts[name] = context
            facts = {"delivery_count": work.delivery_count, "cancelled": context.is_cancelled, "inherited": MARK.get()}
            shared.log.append({"event": "begin " + name, "worker": self.name, **facts})
        MARK.set(True)
        try:
            yield name, self.script.get(name, self.script.get("*", []))
        finally:
            shared.log.append({"event": "end " + name, "cancelled": context.is_cancelled})

    def step(self, name: str, action: str) -> bool:
        """Performs an action, and returns whether it is complete."""
        if action == "wait":
            return self.shared.is_closing or name in self.shared.released
        if action == "signal":
            return self.shared.is_closing or self.contexts[name].is_cancelled
        if action == "block":
            time.sleep(BLOCK_SECONDS)
        elif action == "fail":
            fail()
        return True

    async def handle(self, work: Any, context: hstreamdb.HandlerContext) -> None:
        with self.call(work, context) as (name, actions):
            for action in actions:
                if action == "fail_linked":
                    await asyncio.ensure_future(fail_later())
                while not self.step(name, action):
                    with contextlib.suppress(asyncio.CancelledError):
                        await asyncio.sleep(POLL_SECONDS)

    def handle_now(self, work: Any, context: hstreamdb.HandlerContext) -> Any:
        with self.call(work, context) as (name, actions):
            for action in actions:
                if action == "fail_linked":
                    return self.threads.submit(fail)
                while not self.step(name, action):
                    time.sleep(POLL_SECONDS)
        return None
