"""Runs a workload of job_load.py with the asyncio client."""

import asyncio
import time
import uuid

import hstreamdb
from job_load import POSTPONE_SECONDS, Jobs, Workload, main


async def append(address: str, stream: str, load: Workload) -> None:
    options = {"batch_max_records": 1, "max_inflight_per_shard": 32} if load.singly else {}
    async with hstreamdb.connect("hstream://" + address) as client:
        await client.create_stream(stream)
        async with client.producer(stream, **options) as producer:
            records = enumerate(load.payloads())
            await asyncio.gather(*(producer.append(data, key=str(at % (load.keys or 1))) for at, data in records))


async def consume(address: str, via: str, stream: str, load: Workload) -> Jobs:
    async def handle_batch(batch: hstreamdb.ReceivedBatch) -> None:
        await jobs.run(record.payload for record in batch)

    async def handle(record: hstreamdb.ReceivedRecord) -> None:
        outcome = await jobs.run_one(record.payload)
        if outcome == "postpone":
            record.postpone(POSTPONE_SECONDS)
        elif outcome == "reject":
            record.reject("invalid")

    async def work(consumer: hstreamdb.Consumer) -> None:
        await consumer.start()
        if load.batch:
            await consumer.run(handle_batch, batch_max_records=load.batch, batch_max_wait_ms=100, on_error="stop")
        else:
            await consumer.run_records(handle, concurrency=load.concurrency, on_error="stop")

    clients = [await hstreamdb.connect("hstream://" + via, host_mapping={address: via}) for _ in range(load.workers)]
    admin, name = clients[0], "s" + uuid.uuid4().hex
    await admin.create_stream(name)
    await admin.create_subscription(
        name, stream, shared=load.shared, strict_order=load.keys > 0, dead_letter_stream=name
    )
    jobs, consumers = Jobs(load), [client.consumer(name) for client in clients]
    await jobs.watch([asyncio.ensure_future(work(consumer)) for consumer in consumers])
    await asyncio.gather(*(consumer.stop() for consumer in consumers))
    if jobs.rejected:
        # The stop waits for the dead letters, so they are part of the time.
        jobs.ended = time.perf_counter()
        if (await admin.subscription_status(name)).rejected_records:
            raise SystemExit("dead letters are missing")
    await admin.delete_subscription(name, force=True)
    await asyncio.gather(*(client.close() for client in clients))
    return jobs


main(append, consume)
