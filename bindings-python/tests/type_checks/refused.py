# pyright: reportUnnecessaryTypeIgnoreComment=true
"""Mistakes that mypy and pyright must find. Both report an `ignore` comment on a line without an error."""

import asyncio
from typing import AsyncIterator, Iterator

import hstreamdb
import hstreamdb.sync
from hstreamdb import HandlerContext, ReceivedBatch, ReceivedRecord


def plain(record: ReceivedRecord) -> None: ...
def with_context(record: ReceivedRecord, context: HandlerContext) -> None: ...
def of_batch(batch: ReceivedBatch) -> None: ...
async def coroutine(argument: object) -> None: ...


def generator(record: ReceivedRecord) -> Iterator[None]:
    yield


async def async_generator(record: ReceivedRecord) -> AsyncIterator[None]:
    yield


async def names(client: hstreamdb.Client, consumer: hstreamdb.Consumer) -> None:
    await hstreamdb.connect("url", request_timeout=1)  # type: ignore[call-arg]
    hstreamdb.sync.connect("url", auth_tokn="")  # type: ignore[call-arg]
    client.producer("s", compresion="gzip")  # type: ignore[call-arg]
    client.consumer("s", concurrency=2)  # type: ignore[call-arg]
    client.stream_reader("s", reader_id="r")  # type: ignore[call-arg]
    client.polled_reader("s", 1, until="latest")  # type: ignore[call-arg]
    await client.append("s", b"1", batch_max_bytes=1)  # type: ignore[call-arg]
    await client.create_stream("s", shards=2)  # type: ignore[call-arg]
    await consumer.run_records(plain, retrys=1)  # type: ignore[call-overload]


async def values(client: hstreamdb.Client, consumer: hstreamdb.Consumer) -> None:
    client.producer("s", compression="gz")  # type: ignore[arg-type]
    client.producer("s", batch_max_bytes="1 MiB")  # type: ignore[arg-type]
    await client.create_subscription("s", "s", offset="oldest")  # type: ignore[arg-type]
    await client.connector_spec("sorce", "faker")  # type: ignore[arg-type]
    await consumer.run_records(plain, on_error="nak")  # type: ignore[call-overload]
    await consumer.run_records(plain, on_failure=lambda _: "nak")  # type: ignore[arg-type, return-value]


async def awaits(client: hstreamdb.Client, consumer: hstreamdb.Consumer) -> None:
    print(len(client.list_streams()))  # type: ignore[arg-type]
    print(client.get_stream("s").name)  # type: ignore[attr-defined]
    print(hstreamdb.connect("url").nodes)  # type: ignore[attr-defined]
    consumer.run_records(plain)  # type: ignore[unused-coroutine]
    await asyncio.create_task(client.producer("s"))  # type: ignore[arg-type]


async def handlers(client: hstreamdb.Client, consumer: hstreamdb.Consumer) -> None:
    await consumer.run_records(generator)  # type: ignore[arg-type]
    await consumer.run_records(async_generator)  # type: ignore[arg-type]
    await consumer.run_records(with_context)  # type: ignore[arg-type]
    await consumer.run_records(plain, with_context=True)  # type: ignore[call-overload]
    await consumer.run_records(of_batch)  # type: ignore[arg-type]
    client.consumer("s", on_event=coroutine)  # type: ignore[arg-type]


def blocking(consumer: hstreamdb.sync.SyncConsumer) -> None:
    consumer.run_records(coroutine)  # type: ignore[arg-type]
    consumer.run_records(generator)  # type: ignore[arg-type]
    consumer.run_records(plain, on_failure=coroutine)  # type: ignore[arg-type]


def parameters(client: hstreamdb.sync.SyncClient) -> None:
    client.select("SELECT $1", "text")  # type: ignore[arg-type]
    client.query("SELECT $1", b"bytes")  # type: ignore[arg-type]


def upstream_names() -> None:
    print(hstreamdb.Record)  # type: ignore[attr-defined]
    print(hstreamdb.insecure_client)  # type: ignore[attr-defined]
