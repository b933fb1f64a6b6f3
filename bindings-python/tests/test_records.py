"""Tests round trips of records through producers, consumers and readers."""

import asyncio
import pickle
import unittest

import hstreamdb
from hstreamdb._cancel_safe import arrive
from server_process import ServerTestCase, receive, run


class Append(ServerTestCase):
    def test_appends_that_are_not_awaited_one_by_one_keep_their_order(self):
        async def main():
            async with await self.connect() as client:
                stream = self.unique()
                await client.create_stream(stream)
                # A small buffer, so that most calls have to wait.
                producer = client.producer(stream, flow_control_records=7, batch_max_records=3)
                async with producer:
                    futures = [producer.append(b"%d" % n, key="k") for n in range(300)]
                    ids = await asyncio.gather(*futures)
                    self.assertEqual(tuple(producer.pending), (0, 0))
                self.assertEqual(ids, sorted(set(ids)))

        run(main())

    def test_every_payload_type_arrives_unchanged(self):
        payloads = [
            b"\x00\xffbytes",
            bytearray(b"array"),
            memoryview(b"view"),
            "t\u00e9xt",
            b"",
            {"a": [1, "x"]},
        ]

        async def main():
            async with await self.connect() as client:
                stream, subscription = self.unique(), self.unique("sub")
                await client.create_stream(stream)
                await client.create_subscription(subscription, stream, offset="earliest")
                async with client.producer(stream) as producer:
                    ids = await producer.append_many(payloads, keys="k")
                async with client.consumer(subscription) as consumer:
                    records = await receive(consumer, len(payloads))
            self.assertEqual([record.id for record in records], ids)
            self.assertEqual({record.key for record in records}, {"k"})
            expected = [b"\x00\xffbytes", b"array", b"view", "t\u00e9xt".encode(), b""]
            self.assertEqual([record.payload for record in records[:5]], expected)
            self.assertEqual(records[5].kind, "hrecord")
            self.assertEqual(records[5].json(), {"a": [1, "x"]})
            self.assertEqual([record.value() for record in records], expected + [{"a": [1, "x"]}])
            self.assertGreater(records[0].publish_time_ms, 1_500_000_000_000)

        run(main())

    def test_keys_must_match_payloads(self):
        async def main():
            async with await self.connect() as client:
                stream = self.unique()
                await client.create_stream(stream)
                async with client.producer(stream) as producer:
                    for keys in (["a"], ["a", "b", "c"]):
                        with self.assertRaises(hstreamdb.InvalidArgumentError):
                            producer.append_many([b"1", b"2"], keys)
                    for wrong in (7, None, [b"x"]):
                        with self.assertRaises(TypeError):
                            producer.append(wrong)
                    for single in (b"one payload, not a list", "text", {"a": 1}):
                        with self.assertRaisesRegex(TypeError, "single"):
                            producer.append_many(single)
                    with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "NaN"):
                        producer.append({"n": float("nan")})
                    with self.assertRaisesRegex(TypeError, "attributes"):
                        producer.append(b"x", attributes={"n": 1})
                    self.assertEqual(len(await producer.append_many([b"1", b"2"], ["a", None])), 2)
                    self.assertEqual(await producer.append_many([]), [])

        run(main())


class Consume(ServerTestCase):
    def test_acked_records_are_not_delivered_to_the_next_consumer(self):
        async def main():
            async with await self.connect() as client:
                stream, subscription = self.unique(), self.unique("sub")
                await client.create_stream(stream)
                await client.create_subscription(subscription, stream, offset="earliest")
                async with client.producer(stream) as producer:
                    await producer.append_many([b"first-%d" % n for n in range(50)])
                    consumer = await client.consumer(subscription)
                    for record in await receive(consumer, 50, ack=False):
                        record.ack()
                    report = await consumer.stop()
                    self.assertTrue(report.clean)
                    self.assertEqual(report.unsent_acks, 0)
                    await producer.append(b"second")
                async with client.consumer(subscription) as consumer:
                    records = await receive(consumer, 1)
                self.assertEqual([record.payload for record in records], [b"second"])

        run(main())

    def test_a_timeout_of_the_caller_loses_no_batch(self):
        async def main():
            async with await self.connect() as client:
                stream, subscription = self.unique(), self.unique("sub")
                await client.create_stream(stream)
                await client.create_subscription(subscription, stream, offset="earliest")
                async with client.producer(stream, batch_max_age_ms=0) as producer:
                    async with client.consumer(subscription) as consumer:
                        seen = []

                        async def take():
                            # Mostly too short: many waits end just when a batch arrives.
                            for _ in range(3000):
                                try:
                                    batch = await asyncio.wait_for(consumer.next_batch(), 0.002)
                                except asyncio.TimeoutError:
                                    continue
                                seen.extend(int(record.payload) for record in batch)
                                batch.ack()
                                if len(seen) >= 100:
                                    return

                        taker = asyncio.ensure_future(take())
                        for number in range(100):
                            await producer.append(b"%d" % number)
                        await taker
                        while len(seen) < 100:
                            for record in await receive(consumer, 1):
                                seen.append(int(record.payload))
                self.assertEqual(seen, list(range(100)))

        run(main())

    def test_retained_batch_does_not_keep_its_consumer_attached(self):
        async def main():
            async with await self.connect() as client:
                stream, subscription = self.unique(), self.unique("sub")
                await client.create_stream(stream)
                await client.create_subscription(subscription, stream, offset="earliest")
                got, kept = [], []
                for number in range(3):
                    await client.append(stream, b"%d" % number)
                    async for batch in await client.consumer(subscription):
                        got += batch.payloads
                        batch.ack()
                        break
                    # Like a notebook variable that keeps the batch, one of its records, or a handler's argument.
                    kept.append([batch, batch.records[0]][number % 2])
                self.assertEqual(got, [b"0", b"1", b"2"])
                while await client.list_consumers(subscription):
                    await asyncio.sleep(0.01)
                self.assertEqual(kept[0].payloads, [b"0"])
                for value in kept:
                    with self.assertRaises(hstreamdb.ClosedError):
                        value.ack()

        run(main())

    def test_next_batch_gives_none_after_stop(self):
        async def main():
            async with await self.connect() as client:
                stream, subscription = self.unique(), self.unique("sub")
                await client.create_stream(stream)
                await client.create_subscription(subscription, stream)
                consumer = await client.consumer(subscription)
                waiting = asyncio.ensure_future(consumer.next_batch())
                await asyncio.sleep(0)
                await consumer.stop()
                self.assertIsNone(await waiting)
                self.assertEqual([batch async for batch in consumer], [])

        run(main())


class Arrival(unittest.TestCase):
    """Tests cancellation just after a result, which timing alone cannot hit reliably."""

    def lost(self, settle):
        returned = []

        class Handle:
            def _pull(self, iterating):
                return self.future

            def _put_back(self, value):
                returned.append(value)

            def _took(self, value):
                raise AssertionError("no caller received the value")

        async def main():
            handle = Handle()
            handle.future = asyncio.get_running_loop().create_future()
            task = asyncio.ensure_future(arrive(handle, False))
            await asyncio.sleep(0)
            settle(handle.future)
            task.cancel()
            with self.assertRaises(asyncio.CancelledError):
                await task
            self.assertTrue(handle.future.done())

        run(main())
        return returned

    def test_result_for_a_cancelled_task_is_put_back(self):
        self.assertEqual(self.lost(lambda future: future.set_result("batch")), ["batch"])

    def test_error_for_a_cancelled_task_is_put_back(self):
        error = hstreamdb.HStreamError("gone")
        self.assertEqual(self.lost(lambda future: future.set_exception(error)), [error])

    def test_a_cancelled_wait_cancels_the_call(self):
        self.assertEqual(self.lost(lambda future: None), [])


class Read(ServerTestCase):
    def test_readers_return_appended_records(self):
        async def main():
            async with await self.connect() as client:
                stream = self.unique()
                await client.create_stream(stream, shard_count=2)
                async with client.producer(stream) as producer:
                    ids = await producer.append_many(
                        [b"%d" % n for n in range(100)], ["key-%d" % (n % 10) for n in range(100)]
                    )
                by_shard = {}
                for shard in await client.list_shards(stream):
                    wanted = [record_id for record_id in ids if record_id.shard_id == shard.id]
                    got = by_shard.setdefault(shard.id, [])
                    if not wanted:
                        continue
                    async with client.shard_reader(stream, shard.id, from_="earliest") as reader:
                        async for batch in reader:
                            got.extend(batch.ids)
                            with self.assertRaises(hstreamdb.InvalidArgumentError):
                                batch.ack()
                            if len(got) >= len(wanted):
                                break
                    self.assertEqual(got, wanted)
                everything = set()
                async with client.stream_reader(stream, from_="earliest") as reader:
                    while len(everything) < 100:
                        batch = await reader.next_batch()
                        everything.update(batch.ids)
                self.assertEqual(everything, set(ids))

        run(main())


class Identity(unittest.TestCase):
    def test_record_ids_are_values(self):
        first = hstreamdb.RecordId(1, 2, 9)
        self.assertEqual(first, hstreamdb.RecordId.parse("1-2-9"))
        self.assertEqual(str(first), "1-2-9")
        self.assertLess(first, hstreamdb.RecordId(1, 2, 10))
        self.assertEqual(len({first, hstreamdb.RecordId(1, 2, 9)}), 1)
        self.assertEqual(pickle.loads(pickle.dumps(first)), first)
        self.assertEqual((first.shard_id, first.batch_id, first.batch_index), (1, 2, 9))
        self.assertEqual(first, (1, 2, 9))
        self.assertEqual(repr(first), "RecordId(shard_id=1, batch_id=2, batch_index=9)")
        with self.assertRaises(hstreamdb.InvalidArgumentError):
            hstreamdb.RecordId.parse("1-2")
