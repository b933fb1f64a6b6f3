"""Measures a job queue after an outage, and with a large backlog: `queues.py outage|page URL`."""

import asyncio
import json
import logging
import sys
import time
from statistics import median
from typing import Dict

import hstreamdb
from job_load import Jobs, Workload

BULK = Workload(records=20_000, job_ms=100, batch=1_000)
OUTAGE_SECONDS = 10
#: The back-off doubles from one second, so none exceeds the outage by more than that.
BACKOFF_SECONDS = OUTAGE_SECONDS + 1
FEW_JOBS, MANY_JOBS = 1_000, 1_000_000
PAGE_JOBS, PAGE_CALLS = 100, 50


async def outage(client: hstreamdb.Client) -> Dict[str, float]:
    """Returns one worker's rate for a backlog that has failed during an outage, and for an earlier one."""

    async def handle(batch: hstreamdb.ReceivedBatch) -> None:
        if is_down:
            raise ConnectionError("the database is down")
        await jobs.run(record.payload for record in batch)

    async def rate() -> float:
        nonlocal jobs
        jobs = Jobs(BULK)
        consumer.resume()
        await jobs.watch([worker])
        return jobs.finished / (jobs.ended - jobs.began)

    logging.getLogger("hstreamdb.handler").disabled = True
    jobs, is_down = Jobs(BULK), False
    await client.create_queue("bulk")
    async with client.consumer("bulk") as consumer:
        consumer.pause()
        worker = asyncio.ensure_future(
            consumer.run(handle, batch_max_records=BULK.batch, on_failure=lambda _: None if is_down else "stop")
        )
        await client.append_many("bulk", BULK.payloads())
        before = await rate()

        is_down = True
        await client.append_many("bulk", BULK.payloads())
        await asyncio.sleep(OUTAGE_SECONDS)
        consumer.pause()
        await asyncio.sleep(BACKOFF_SECONDS)
        is_down = False
        after = await rate()
    await worker
    return {"own": after, "reference": before}


async def page(client: hstreamdb.Client) -> Dict[str, float]:
    """Returns the milliseconds for a page of waiting jobs, in a long queue and in a short one."""

    async def milliseconds(queue: str) -> float:
        began = time.perf_counter()
        if len((await client.list_jobs(queue, limit=PAGE_JOBS)).jobs) != PAGE_JOBS:
            raise SystemExit("the page is not full")
        return 1000 * (time.perf_counter() - began)

    sizes, payloads = {"own": MANY_JOBS, "reference": FEW_JOBS}, Workload(FEW_JOBS, 0).payloads()
    for queue, size in sizes.items():
        await client.create_queue(queue)
        for _ in range(size // FEW_JOBS):
            await client.append_many(queue, payloads)
    calls = [(queue, await milliseconds(queue)) for _ in range(PAGE_CALLS) for queue in sizes]
    return {queue: median(ms for name, ms in calls if name == queue) for queue in sizes}


async def main(step: str, url: str) -> None:
    async with hstreamdb.connect(url) as client:
        print(json.dumps(await {"outage": outage, "page": page}[step](client)))


asyncio.run(main(*sys.argv[1:]))
