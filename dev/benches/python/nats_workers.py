"""Runs the workload of workers.py with a pull consumer of nats-py. Usage: nats_workers.py address stream records

It sends its own pull requests, because `fetch` starts a timer for each message and is several times slower.
"""

import asyncio
import json
import sys
import uuid

import nats
from nats.aio.msg import Msg
from work import WORKERS_WINDOW, Clock, Tally, report

#: Messages per pull request. Two requests are pending, so that the handler never waits for a round trip.
FETCH = 2_500


async def main(address: str, stream: str, count: int) -> None:
    connection = await nats.connect("nats://" + address)
    jetstream, name, inbox = connection.jetstream(), "python-" + uuid.uuid4().hex, connection.new_inbox()
    await jetstream.add_consumer(stream, durable_name=name, ack_wait=600, max_ack_pending=WORKERS_WINDOW)
    tally, complete = Tally(count), asyncio.Event()

    async def pull() -> None:
        request = json.dumps({"batch": FETCH}).encode()
        await connection.publish("$JS.API.CONSUMER.MSG.NEXT.%s.%s" % (stream, name), request, reply=inbox)

    async def handle(message: Msg) -> None:
        is_last = tally.add(message.data)
        await message.ack()
        if is_last:
            complete.set()
        elif (count - tally.left) % FETCH == 0:
            await pull()

    with Clock(count) as clock:
        await connection.subscribe(inbox, cb=handle)
        await pull()
        await pull()
        await complete.wait()
        while (await jetstream.consumer_info(stream, name)).num_ack_pending:
            await asyncio.sleep(0.001)
    await connection.close()
    report(consume=clock)


asyncio.run(main(sys.argv[1], sys.argv[2], int(sys.argv[3])))
