"""The Python adapter: exposes the package's public API as JSON lines."""

import asyncio
import base64
import json
import re
import sys
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any, Dict, List, Optional
from uuid import UUID

import hstreamdb
from python_workers import Workers

CLOSE_SECONDS = 20
#: Maximum wait of one poll of a server-side reader.
WAIT_MS = 100


@dataclass
class Sample:
    count: int
    big: int
    huge: int
    ratio: float
    price: Decimal
    at: datetime
    id: UUID
    tags: List[str]
    note: Optional[str]


def failure(error):
    return {
        "kind": error.kind,
        "code": error.code,
        "sqlstate": error.sqlstate,
        "position": error.position,
        "may_have_been_applied": error.may_have_been_applied,
        "message": str(error),
    }


async def answer(call):
    try:
        return {"ok": await call or {}}
    except hstreamdb.HStreamError as error:
        return {"error": failure(error)}


def shown(batch):
    return [{"id": str(r.id), "key": r.key, "payload": base64.b64encode(r.payload).decode()} for r in batch.records]


def ids_of(texts):
    return [hstreamdb.RecordId.parse(text) for text in texts]


#: Converts the results of calls that predate the core's table to the table's format.
RESULTS = {
    "get_subscription": lambda pair: {**plain(pair[0]), "checkpoints": plain(pair[1])},
    "trim_shards": lambda points: plain(list(points.values())),
}
#: The table's names for the fields of a `Subscription`.
FIELDS = {
    "subscription_id": "id",
    "stream_name": "stream",
    "ack_timeout": "ack_timeout_secs",
    "max_unacks": "max_unacked_records",
}
#: Calls whose results omit fields of the table: a `Shard` does not say whether it accepts records.
SHORT = ("list_shards", "shard_for_key")


def plain(value):
    """Converts a result to JSON. Values that JSON lacks and integers that do not fit a double become strings."""
    if isinstance(value, (hstreamdb.RecordId, hstreamdb.HStreamError, Decimal)):
        return str(value)
    if isinstance(value, (date, time)):
        return value.isoformat().replace("000+00:00", "Z").replace("+00:00", "Z")
    if isinstance(value, timedelta):
        return "PT%dH%dM" % divmod(value // timedelta(minutes=1), 60)
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, int) and not isinstance(value, bool) and abs(value) > 2**53:
        return str(value)
    if isinstance(value, hstreamdb.Shard):
        return plain({name: field for name, field in value._asdict().items() if name != "stream_name"})
    if isinstance(value, hstreamdb.Subscription):
        return plain({FIELDS.get(name, name): field for name, field in value.as_dict().items()})
    if isinstance(value, hstreamdb.Stream):
        return plain(value.as_dict())
    if hasattr(value, "_asdict"):
        return plain({**value._asdict(), **getattr(value, "__dict__", {})})
    if isinstance(value, dict):
        return {str(name): plain(member) for name, member in value.items()}
    return [plain(member) for member in value] if isinstance(value, list) else value


def given(value):
    """Converts an argument from JSON."""
    if isinstance(value, dict) and "columns" in value:
        return hstreamdb.Schema(value["owner"], [hstreamdb.Column(**given(column)) for column in value["columns"]])
    if isinstance(value, dict):
        return {name: member if name == "cursor" else given(member) for name, member in value.items()}
    if isinstance(value, list):
        return [given(member) for member in value]
    if isinstance(value, str) and re.fullmatch(r"[0-9]{16,}", value):
        return int(value)
    if isinstance(value, str) and re.fullmatch(r"[0-9]+-[0-9]+-[0-9]+", value):
        return hstreamdb.RecordId.parse(value)
    return value


async def manage(client, name, arguments, **_):
    """Makes a call from the core's table through the method of the same name."""
    arguments = given(arguments)
    options = arguments.pop("options", {})
    result = await getattr(client, name)(**arguments, **options)
    found = {"answer": RESULTS.get(name, plain)(result)}
    return {**found, "short": True} if name in SHORT else found


class ById:
    """A server-side reader that any program can poll by its id."""

    def __init__(self, client, reader_id):
        self.client = client
        self.id = reader_id

    async def read(self, max_batches):
        return await self.client.read_shard_reader(self.id, max_batches, wait=WAIT_MS / 1000)

    async def close(self):
        await self.client.delete_shard_reader(self.id)


class Adapter(Workers):
    client = producer = reader = queried = url = None

    def __init__(self):
        super().__init__()
        self.consumers = {}

    async def run(self, command):
        return await getattr(self, command.pop("do"))(**command)

    async def call(self, **command):
        return await manage(self.client, **command)

    async def connect(self, url, options=None):
        self.url, self.client_options = url, options or {}
        self.client = await hstreamdb.connect(url, **self.client_options)

    async def together(self, connections, command):
        clients = [await hstreamdb.connect(self.url) for _ in range(connections)]
        del command["do"]
        answers = await asyncio.gather(*(answer(manage(client, **command)) for client in clients))
        for client in clients:
            await client.close(CLOSE_SECONDS)
        return {"answers": answers}

    async def open_producer(self, stream, options):
        self.producer = await self.client.producer(stream, **options)

    def append_many(self, records):
        payloads = [base64.b64decode(payload) for _, payload in records]
        return self.producer.append_many(payloads, [key for key, _ in records])

    async def append(self, records):
        return {"ids": [str(id) for id in await self.append_many(records)]}

    async def append_unawaited(
        self, records: List[List[str]], close: bool, stream: Optional[str] = None
    ) -> Dict[str, Any]:
        target, first = (self.client, [stream]) if stream else (self.producer, [])
        appends = [target.append(*first, base64.b64decode(payload), key) for key, payload in records]
        if close:
            await self.client.close(CLOSE_SECONDS)
        return {"ids": [str(id) for id in await asyncio.gather(*appends)]}

    async def append_sequenced(self, sequences, singly):
        if singly:
            ids = [await self.producer.append({"n": n}, n, sequence=int(n)) for n in sequences]
        else:
            ids = await self.producer.append_many(
                [{"n": n} for n in sequences], sequences, sequences=map(int, sequences)
            )
        return {"duplicates": [id.is_duplicate for id in ids]}

    async def append_annotated(
        self, records: List[Dict[str, Any]], singly: bool, stream: Optional[str] = None
    ) -> Dict[str, Any]:
        def column(name: str, convert: Any = str) -> List[Any]:
            return [convert(record[name]) if name in record else None for record in records]

        target, first = (self.client, [stream]) if stream else (self.producer, [])
        payloads, keys, names = column("text"), column("key"), column("idempotency_key")
        times = column("deliver_at", lambda ms: datetime.fromtimestamp(int(ms) / 1000, timezone.utc))
        delays = column("delay_ms", lambda ms: ms / 1000)
        if singly:
            ids = [
                await target.append(*first, payload, key, idempotency_key=name, deliver_at=due, delay=delay)
                for payload, key, name, due, delay in zip(payloads, keys, names, times, delays)
            ]
        else:
            ids = await target.append_many(
                *first, payloads, keys, idempotency_keys=names, deliver_at=times, delay=delays
            )
        return {"duplicates": [id.is_duplicate for id in ids]}

    async def append_within(self, timeout_ms: int) -> Dict[str, Any]:
        try:
            await asyncio.wait_for(self.producer.append("late"), timeout_ms / 1000)
        except asyncio.TimeoutError:
            # asyncio's error does not say whether the record was withdrawn.
            return {"timed_out": True, "short": True}
        return {"timed_out": False}

    async def last_sequence(self):
        last = self.producer.last_sequence
        return {"sequence": "none" if last is None else str(last)}

    async def integer(self, stream, number):
        id = await self.producer.append({"n": int(number)})
        reader = await self.client.single_shard_reader(stream, **{"from": id})
        batch = await reader.next_batch()
        await reader.close()
        return {"number": json.dumps(batch.values()[0]["n"])}

    async def close_producer(self, records, timeout_ms):
        appended = asyncio.ensure_future(self.append_many(records))
        report = await self.producer.close(timeout_ms / 1000)
        try:
            outcome = {"ids": [str(id) for id in await appended]}
        except hstreamdb.HStreamError as error:
            outcome = {"failure": failure(error)}
        counts = {name: getattr(report, name) for name in ("acknowledged", "failed", "unresolved")}
        return {**counts, **outcome}

    async def attach(self, subscription, consumer, options):
        self.consumers[consumer] = await self.client.consumer(subscription, **options)

    async def receive(self, consumer, timeout_ms, ack):
        try:
            batch = await asyncio.wait_for(self.consumers[consumer].next_batch(), timeout_ms / 1000)
        except asyncio.TimeoutError:
            return {"records": []}
        if batch is None:
            raise hstreamdb.errors.ClosedError("the consumer was stopped")
        if ack:
            batch.ack()
        try:
            return {"records": [{**record, "delivery_count": batch.delivery_count} for record in shown(batch)]}
        except hstreamdb.errors.CodecError as error:
            return {"records": [], "unreadable": failure(error)}

    async def ack(self, consumer, ids):
        self.consumers[consumer].ack(ids_of(ids))

    async def nack(self, consumer, ids, delay_ms=None):
        self.consumers[consumer].nack(ids_of(ids), None if delay_ms is None else delay_ms / 1000)

    async def postpone(self, consumer, ids, delay_ms):
        self.consumers[consumer].postpone(ids_of(ids), delay_ms / 1000)

    async def extend(self, consumer, ids):
        self.consumers[consumer].extend(ids_of(ids))

    async def reject(self, consumer, ids, reason):
        self.consumers[consumer].reject(ids_of(ids), reason)

    async def handle(self, subscription, options, script):
        calls, actions = [], iter(script)

        def resume():
            calls.append("resumed")
            consumer.resume()

        async def handle(record):
            calls.append("%s:%s" % (record.payload.decode(), json.dumps(record.delivery_count)))
            action = next(actions)
            if action == "nack":
                record.nack(0.1)
            elif action == "reject":
                record.reject("not wanted")
            elif action == "slow":
                await asyncio.sleep(2.5)
            elif action in ("stop", "stop_fail"):
                consumer.stop()
            elif action in ("pause", "pause_fail"):
                consumer.pause()
                asyncio.get_running_loop().call_later(0.3, resume)
            if action in ("fail", "pause_fail", "stop_fail"):
                raise ValueError("bad record")

        async with self.client.consumer(subscription) as consumer:
            await consumer.run_records(handle, **options)
        return {"calls": calls}

    async def typed(self, to, **source):
        async with self.client.stream_reader(source["from"], codec=Sample) as reader:
            value = (await reader.next_batch()).records[0].value()
        async with self.client.producer(to, codec=Sample) as producer:
            await producer.append(value)

    async def handle_typed(self, subscription, count):
        counts = []

        async def handle(record):
            counts.append(record.value().count)
            if len(counts) == count:
                await consumer.stop()

        async with self.client.consumer(subscription, codec=Sample) as consumer:
            await consumer.run_records(handle, retries=2, on_error="acknowledge")
        return {"counts": counts}

    async def trace(self, subscription, to, context, **source):
        from opentelemetry.sdk.trace import TracerProvider

        async def reply(_record):
            await client.append(to, b"reply")
            await consumer.stop()

        async with hstreamdb.connect(self.url, tracing=TracerProvider()) as client:
            await client.append(source["from"], b"request", attributes=context)
            async with client.consumer(subscription) as consumer:
                await consumer.run_records(reply)
            async with client.stream_reader(to) as reader:
                attributes = dict((await reader.next_batch()).records[0].attributes)
        _, trace_id, _, flags = attributes["traceparent"].split("-")
        return {"trace_id": trace_id, "flags": flags, "tracestate": attributes["tracestate"]}

    async def detach(self, consumer):
        report = await self.consumers.pop(consumer).stop(CLOSE_SECONDS)
        return {"clean": report.clean}

    async def leave_in_handler(self, subscription, close):
        consumer = await self.client.consumer(subscription)
        handled = []

        async def handle(batch):
            handled.extend(shown(batch))
            await (self.client.close() if close else consumer.stop())

        await consumer.run(handle)
        return {"records": handled}

    async def open_reader(self, kind, stream, options, shard_id=None, key=None):
        if kind == "shard":
            self.reader = await self.client.shard_reader(stream, int(shard_id), **options)
        elif kind == "stream":
            self.reader = await self.client.stream_reader(stream, **options)
        elif kind == "single":
            self.reader = await self.client.single_shard_reader(stream, **options)
        elif kind == "key":
            self.reader = await self.client.key_reader(stream, key, **options)
        elif kind == "polled":
            self.reader = await self.client.polled_reader(stream, int(shard_id), timeout_ms=WAIT_MS, **options)
        else:
            self.reader = ById(self.client, await self.client.create_shard_reader(stream, int(shard_id), **options))

    async def read(self, timeout_ms):
        if isinstance(self.reader, (hstreamdb.PolledReader, ById)):
            batches = await self.reader.read(10)
            return {"records": [record for batch in batches for record in shown(batch)], "end": False}
        try:
            batch = await asyncio.wait_for(self.reader.next_batch(), timeout_ms / 1000)
        except asyncio.TimeoutError:
            return {"records": [], "end": False}
        if batch is None:
            return {"records": [], "end": True}
        return {"records": shown(batch), "end": False}

    async def close_reader(self):
        await self.reader.close()

    async def query(self, sql):
        self.queried = await self.client.query(sql)

    async def rows(self, count, timeout_ms):
        read = []

        async def take():
            async for row in self.queried:
                read.append(plain(row))
                if len(read) == count:
                    return

        try:
            await asyncio.wait_for(take(), timeout_ms / 1000)
        except asyncio.TimeoutError:
            pass
        return {"rows": read}

    async def select(self, sql, params=None, stored=False):
        async with (self.client.select if stored else self.client.query)(sql, params) as rows:
            found = plain(await rows.all())
            read = rows.progress.records if rows.progress else 0
            return {"rows": found, "columns": rows.columns, "records_read": read}

    async def execute(self, sql: str) -> Dict[str, Any]:
        result = await self.client.execute(sql)
        return {"rows": plain(list(result)), "row_count": result.row_count}

    async def first_row(self, stream):
        async with self.client.stream_reader(stream) as reader:
            return {"row": plain((await reader.next_batch()).records[0].row())}

    async def close_query(self):
        await self.queried.close()

    async def close(self):
        self.close_workers(CLOSE_SECONDS)
        await self.client.close(CLOSE_SECONDS)


async def main():
    adapter = Adapter()
    loop = asyncio.get_running_loop()
    while True:
        line = await loop.run_in_executor(None, sys.stdin.readline)
        if not line:
            return
        command = json.loads(line)
        if command["do"] == "producer":
            command["do"] = "open_producer"
        print(json.dumps(await answer(adapter.run(command))), flush=True)


if __name__ == "__main__":
    asyncio.run(main())
