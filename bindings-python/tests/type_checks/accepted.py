"""Documented uses, which mypy and pyright must accept. `types.sh` checks this file; it is never run."""

import asyncio
import functools
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any, Dict, List, Literal, Optional, Union

import hstreamdb
import hstreamdb.sync
from hstreamdb import HandlerContext, HandlerFailure, Producer, ReceivedRecord
from hstreamdb.aio.client import insecure_client
from hstreamdb.types import Record
from pydantic import TypeAdapter
from typing_extensions import assert_type

SECOND = timedelta(seconds=1)


@dataclass
class Created:
    id: int


@dataclass
class Refunded:
    amount: int


Event = Union[Created, Refunded]


class Text:
    def encode(self, value: str) -> bytes:
        return value.encode()

    def decode(self, payload: bytes) -> str:
        return payload.decode()


async def codecs(client: hstreamdb.Client) -> None:
    assert_type(client.producer("s", codec=Created), Producer[Created])
    assert_type((await client.execute("SELECT 1", codec=Created))[0], Created)
    assert_type((await client.execute("SELECT 1")).rows, List[Dict[str, Any]])
    async for record in client.stream_reader("s", codec=Created).records():
        assert_type(record.value(), Created)
    assert_type(client.producer("s", codec=Text()), Producer[str])
    assert_type(client.producer("s", codec=hstreamdb.StrictCodec(Created)), Producer[Created])
    assert_type(client.producer("s", codec=hstreamdb.JsonCodec(Created, library="msgspec")), Producer[Created])
    assert_type(client.producer("s", codec=hstreamdb.StrictCodec(hstreamdb.JsonCodec(Created))), Producer[Created])
    await client.producer("s", codec=hstreamdb.StrictCodec(Created | Refunded)).append(Refunded(1))
    assert_type(client.producer("s", codec=TypeAdapter(List[Created])), Producer[List[Created]])
    await client.producer("s", codec=Created | Refunded).append(Refunded(1))
    await client.producer("s", codec=Event).append(Refunded(1))
    await client.producer("s", codec=dict).append({"at": datetime.now()})
    events: hstreamdb.Consumer[Event] = client.consumer("s", codec=Created | Refunded)
    async for typed in events:
        assert_type(typed.values(), List[Event])
    async for batch in client.consumer("s"):
        print([record.value()["x"] for record in batch], batch.values()[0].decode())


async def options(client: hstreamdb.Client, given: Dict[str, Any], name: Optional[str]) -> None:
    hstreamdb.sync.connect("url", tls_ca_path=Path("ca.pem"), token_provider=lambda: ("token", SECOND), **given)
    await hstreamdb.connect("url", request_timeout_ms=SECOND, metadata={"a": "b"}, **given)
    client.producer("s", compression="gzip", batch_max_age_ms=SECOND, name=name, on_batch=print, **given)
    await client.append("s", b"1", compression="zstd", **given)
    await client.create_stream("s", backlog_duration_secs=SECOND, timeout=SECOND, **given)
    await client.create_subscription("s", "s", offset="earliest", **given)
    await client.alter_subscription("s", ack_timeout_secs=SECOND, backoff_base_ms=100)
    await client.seek_subscription("s", SECOND)
    await client.create_connector("c", "SOURCE", "faker", {})
    reader = client.stream_reader("s", from_=SECOND, until=datetime.now())
    await reader.next_batch(timeout=SECOND)
    await client.polled_reader("s", 1, from_=reader.position, reader_id="r").close()
    await client.close(SECOND)


async def futures(client: hstreamdb.Client) -> None:
    client.list_streams().cancel()
    hstreamdb.connect("url").cancel()
    appends = [client.producer("s").append(b"1") for _ in range(2)]
    appends[0].add_done_callback(print)
    await asyncio.wait(appends)
    assert_type(await asyncio.create_task(client.echo("x")), str)
    assert_type((await client.select("", codec=Created).all())[0], Created)
    assert_type((await client.select("").all())[0].popitem()[0], str)
    assert_type(hstreamdb.ReceivedBatch(await client.select("", codec=Created).all()).values()[0], Created)
    assert_type(await asyncio.wait_for(client.echo("x"), 1), str)
    await asyncio.create_task(client.consumer("s").run_records(print))


async def handlers(consumer: hstreamdb.Consumer[Created], producer: Producer[Created]) -> None:
    async def handle(record: ReceivedRecord[Created], factor: int = 1) -> int:
        return record.value().id * factor

    async def with_context(record: ReceivedRecord[Created], context: HandlerContext) -> None:
        record.nack(SECOND * context.tries)

    async def decide(failure: HandlerFailure) -> Union[Literal["reject"], timedelta]:
        return "reject" if failure.tries > 3 else SECOND

    await consumer.run_records(handle, concurrency=4, on_error="nack", on_failure=decide)
    await consumer.run_records(functools.partial(handle, factor=2), on_failure=lambda _: "stop")
    await consumer.run_records(with_context, with_context=True)
    await consumer.run_records(lambda record: producer.append(record.value()))
    await consumer.run(lambda batch, context: print(len(batch), context.tries), with_context=True)


def blocking(client: hstreamdb.sync.SyncClient) -> None:
    with client.consumer("s") as consumer, client.producer("s") as producer:
        consumer.stop_on_signal(SECOND)
        consumer.run_records(producer.append)
        consumer.run_records(producer.submit, on_failure=lambda failure: 0.5 * failure.tries)
        consumer.run(lambda batch: consumer.stop())
        timeout: TimeoutError = hstreamdb.TimeoutError()
        print(timeout, producer.submit(b"1").result(SECOND))


def arguments_without_effect() -> None:
    hstreamdb.sync.connect("url", edition=2028)
    ReceivedRecord({"n": 1}, native=True)


async def upstream_names() -> Record:
    client = await insecure_client()
    return next(await client.read_reader("r", 1))
