"""Runs a workload of job_load.py with pull consumers of nats-py. Each handler has one call's messages prefetched."""

import asyncio
import json
import uuid

import nats
from job_load import POSTPONE_SECONDS, Jobs, Workload, main
from nats.aio.client import Client
from nats.aio.msg import Msg

#: The default `max_unacked_records` of a subscription.
WINDOW = 10_000


async def append(address: str, stream: str, load: Workload) -> None:
    connection = await nats.connect("nats://" + address)
    jetstream, payloads = connection.jetstream(), load.payloads()
    await jetstream.add_stream(name=stream, subjects=[stream])
    for first in range(0, len(payloads), 100):
        await asyncio.gather(*(jetstream.publish(stream, data) for data in payloads[first : first + 100]))
    await connection.close()


async def work(connection: Client, stream: str, name: str, jobs: Jobs) -> None:
    inbox, count = connection.new_inbox(), jobs.load.batch or 1
    messages: asyncio.Queue[Msg] = asyncio.Queue()

    async def pull() -> None:
        request = json.dumps({"batch": count}).encode()
        await connection.publish("$JS.API.CONSUMER.MSG.NEXT.%s.%s" % (stream, name), request, reply=inbox)

    async def handle() -> None:
        await pull()
        while True:
            await pull()
            batch = [await messages.get() for _ in range(count)]
            if jobs.load.batch:
                await jobs.run(message.data for message in batch)
            outcome = "ack" if jobs.load.batch else await jobs.run_one(batch[0].data)
            for message in batch:
                if outcome == "postpone":
                    await message.nak(POSTPONE_SECONDS)
                else:
                    await (message.term() if outcome == "reject" else message.ack())

    await connection.subscribe(inbox, cb=messages.put)
    await asyncio.gather(*(handle() for _ in range(jobs.load.concurrency)))


async def consume(_address: str, via: str, stream: str, load: Workload) -> Jobs:
    connections = [await nats.connect("nats://" + via) for _ in range(load.workers)]
    jetstream, name = connections[0].jetstream(), "s" + uuid.uuid4().hex
    await jetstream.add_consumer(stream, durable_name=name, ack_wait=600, max_ack_pending=WINDOW, max_waiting=WINDOW)
    jobs = Jobs(load)
    workers = [asyncio.ensure_future(work(connection, stream, name, jobs)) for connection in connections]
    await jobs.watch(workers)
    for worker in workers:
        worker.cancel()
    await jetstream.delete_consumer(stream, name)
    await asyncio.gather(*(connection.close() for connection in connections))
    return jobs


main(append, consume)
