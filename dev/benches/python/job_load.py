"""The workloads of compare/scheduling.py, as far as they are the same for both systems."""

import asyncio
import json
import sys
import time
from typing import Awaitable, Callable, Iterable, List, NamedTuple

from work import payload

FAILING_JOB_SECONDS, POSTPONE_SECONDS = 0.2, 1
#: A run ends after this long even if records are left, so that a stall gives a figure too.
MAX_SECONDS = 30


class Workload(NamedTuple):
    records: int
    job_ms: float
    size: int = 100
    singly: bool = False
    shared: bool = True
    #: Strict order over this many keys.
    keys: int = 0
    workers: int = 1
    concurrency: int = 1
    #: Records per call. 0 calls the handler for each record.
    batch: int = 0
    postpone_every: int = 0
    reject_every: int = 0
    #: Another task takes this long in each turn of the event loop.
    busy_ms: float = 0

    def payloads(self) -> List[bytes]:
        return [payload(number, self.size) for number in range(self.records)]


class Jobs:
    """Runs the jobs of a workload, and checks that each record is finished once."""

    def __init__(self, load: Workload) -> None:
        self.load, self.seen, self.complete = load, bytearray(load.records), asyncio.Event()
        self.expected = load.records - (load.records // load.postpone_every if load.postpone_every else 0)
        self.finished = self.rejected = 0
        self.healthy_seconds = self.first_failure_seconds = 0.0
        self.began = self.ended = time.perf_counter()

    async def run(self, payloads: Iterable[bytes]) -> None:
        began, count = time.perf_counter(), 0
        for data in payloads:
            count += 1
            number = int(data[:10])
            if self.seen[number] or len(data) != self.load.size:
                raise ValueError("record %d came twice or was changed" % number)
            self.seen[number] = 1
        await asyncio.sleep(began + self.load.job_ms / 1000 - time.perf_counter())
        self.healthy_seconds += time.perf_counter() - began
        self.finished += count
        if self.finished == self.expected:
            self.complete.set()

    async def run_one(self, data: bytes) -> str:
        """Returns the record's outcome: `ack`, `postpone` or `reject`."""
        ordinal, load = int(data[:10]) + 1, self.load
        if load.postpone_every and ordinal % load.postpone_every == 0:
            await asyncio.sleep(FAILING_JOB_SECONDS)
            self.first_failure_seconds += 0 if self.seen[ordinal - 1] else FAILING_JOB_SECONDS
            self.seen[ordinal - 1] = 1
            return "postpone"
        await self.run([data])
        is_rejected = bool(load.reject_every) and ordinal % load.reject_every == 0
        self.rejected += is_rejected
        return "reject" if is_rejected else "ack"

    async def watch(self, workers: List["asyncio.Future[None]"]) -> None:
        """Waits until the jobs are finished, a worker fails or the time is over."""

        async def occupy_loop() -> None:
            while self.load.busy_ms:
                time.sleep(self.load.busy_ms / 1000)
                await asyncio.sleep(0)

        busy, complete = asyncio.ensure_future(occupy_loop()), asyncio.ensure_future(self.complete.wait())
        await asyncio.wait([complete, *workers], timeout=MAX_SECONDS, return_when=asyncio.FIRST_COMPLETED)
        self.ended = time.perf_counter()
        busy.cancel()
        for worker in workers:
            if worker.done():
                worker.result()


def main(
    append: Callable[[str, str, Workload], Awaitable[None]],
    consume: Callable[[str, str, str, Workload], Awaitable[Jobs]],
) -> None:
    """Runs the command line `append|consume ADDRESS VIA STREAM WORKLOAD`. Consumers connect through `VIA`."""

    async def run(step: str, address: str, via: str, stream: str, workload: str) -> None:
        load = Workload(**json.loads(workload))
        if step == "append":
            await append(address, stream, load)
            return
        jobs = await consume(address, via, stream, load)
        seconds = jobs.ended - jobs.began
        handler_seconds = seconds * load.workers * load.concurrency
        shares = {
            "healthy": jobs.healthy_seconds / handler_seconds,
            "first_failures": jobs.first_failure_seconds / handler_seconds,
        }
        print(json.dumps({"rate": jobs.finished / seconds, "finished": jobs.finished, **shares}))

    asyncio.run(run(*sys.argv[1:]))
