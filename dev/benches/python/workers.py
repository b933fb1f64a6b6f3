"""Consumes a stream with an empty handler. Usage: workers.py sync|asyncio url stream records"""

import asyncio
import sys
import uuid

import hstreamdb
import hstreamdb.sync
from work import WORKERS_WINDOW, Clock, Tally, report


def check(stopped: hstreamdb.StopReport) -> None:
    if not stopped.clean or stopped.unsent_acks:
        raise SystemExit("the server did not confirm all acks: %r" % (stopped,))


def run_sync(url: str, subscription: str, tally: Tally, clock: Clock) -> None:
    def handle(record: hstreamdb.ReceivedRecord) -> None:
        if tally.add(record.payload):
            consumer.stop()

    with hstreamdb.sync.connect(url) as client, clock, client.consumer(subscription) as consumer:
        consumer.run_records(handle, on_error="stop")
        check(consumer.stop())


async def run_asyncio(url: str, subscription: str, tally: Tally, clock: Clock) -> None:
    async def handle(record: hstreamdb.ReceivedRecord) -> None:
        if tally.add(record.payload):
            await consumer.stop()

    async with hstreamdb.connect(url) as client:
        with clock:
            async with client.consumer(subscription) as consumer:
                await consumer.run_records(handle, on_error="stop")
                check(await consumer.stop())


def main(api: str, url: str, stream: str, count: int) -> None:
    subscription, tally, clock = "python-" + uuid.uuid4().hex, Tally(count), Clock(count)
    with hstreamdb.sync.connect(url) as admin:
        admin.create_subscription(subscription, stream, max_unacked_records=WORKERS_WINDOW)
        if api == "sync":
            run_sync(url, subscription, tally, clock)
        else:
            asyncio.run(run_asyncio(url, subscription, tally, clock))
        admin.delete_subscription(subscription, force=True)
    if tally.left:
        raise SystemExit("%d records did not arrive" % tally.left)
    report(consume=clock)


main(sys.argv[1], sys.argv[2], sys.argv[3], int(sys.argv[4]))
