"""Runs the workload with the new API. Usage: new_api.py port records size [singles]"""

import asyncio
import collections
import sys
import uuid

import hstreamdb
from work import Clock, Received, payload, report

#: Calls in flight. Without a limit, the program would keep the ids of all records.
WINDOW = 100


async def main(port, count, size, singles=500):
    records = [payload(number, size) for number in range(count)]
    async with hstreamdb.connect("hstream://127.0.0.1:%d" % port) as client:
        stream = "bench-" + uuid.uuid4().hex
        await client.create_stream(stream)
        await client.create_subscription("sub-" + stream, stream)
        with Clock(count) as buffered:
            async with client.producer(stream) as producer:
                calls = collections.deque()
                for at in range(0, count, 500):
                    calls.append(producer.append_many(records[at : at + 500]))
                    if len(calls) > WINDOW:
                        await calls.popleft()
                await asyncio.gather(*calls)

        received = Received(records)

        async def handle(batch: hstreamdb.ReceivedBatch) -> None:
            received.add(batch.payloads)
            if received.is_complete:
                await consumer.stop()

        with Clock(count) as consume:
            async with client.consumer("sub-" + stream) as consumer:
                await consumer.run(handle, on_error="stop")
        if not received.is_complete:
            raise SystemExit("only %d records came back" % received.count)

        single = "single-" + uuid.uuid4().hex
        await client.create_stream(single)
        with Clock(singles) as one_by_one:
            for each in records[:singles]:
                await client.append(single, each)
    report(append_buffered=buffered, append_one_by_one=one_by_one, consume=consume)


asyncio.run(main(*[int(each) for each in sys.argv[1:]]))
