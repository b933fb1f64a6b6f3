"""A command-line wrapper around the upstream Python client.

    published_client.py create HOST STREAM
    published_client.py append HOST STREAM TEXT
    published_client.py read HOST STREAM LAST-TEXT
    published_client.py fill HOST STREAM                until the server refuses more

The upstream client does not retry when leaders change, so this program does. A retry can store a text twice.
"""

from __future__ import annotations

import asyncio
import logging
import os
import sys
import time
import uuid
from typing import List

import grpc
from hstreamdb import HStreamDBClient, ShardOffset, SpecialOffset, insecure_client


async def read(client: HStreamDBClient, stream: str, last: str) -> List[str]:
    """Reads from the first record up to the given text."""
    start, texts = ShardOffset(specialOffset=SpecialOffset.EARLIEST), []
    async with client.with_reader(stream, f"reader-{uuid.uuid4()}", start, 1000) as reader:
        while last not in texts:
            texts += [record.payload.decode() for record in await reader.read(100)]
    return texts


async def fill(client: HStreamDBClient, stream: str) -> str:
    """Appends until the store is full and returns the server's error."""
    while True:
        try:
            await client.append(stream, [os.urandom(900_000)])
        except grpc.aio.AioRpcError as error:
            if error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED:
                return error.details()
            raise


async def main(what: str, host: str, stream: str, text: str = "") -> None:
    end = time.monotonic() + 30
    while True:
        try:
            async with await insecure_client(host, 6570) as client:
                if what == "create":
                    await client.create_stream(stream, replication_factor=3)
                elif what == "append":
                    await client.append(stream, [text])
                elif what == "fill":
                    print(await fill(client, stream))
                else:
                    print("\n".join(dict.fromkeys(await read(client, stream, text))))
                return
        except grpc.aio.AioRpcError as error:
            if error.code() == grpc.StatusCode.ALREADY_EXISTS:
                return
            if time.monotonic() > end:
                raise
            await asyncio.sleep(0.2)


# The client says on stderr that it switches nodes.
logging.disable()
asyncio.run(asyncio.wait_for(main(*sys.argv[1:]), 40))
