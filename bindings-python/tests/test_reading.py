"""Tests reader positions, polled readers and column access to batches."""

import asyncio
import datetime
import pickle
import unittest

import hstreamdb
from server_process import ServerTestCase, run


class Positions(ServerTestCase):
    def test_reader_resumes_from_a_pickled_position(self):
        async def main():
            async with await self.connect() as client:
                stream = self.unique()
                await client.create_stream(stream, shard_count=3)
                sent = []
                for start in range(0, 300, 10):
                    keys = ["k%d" % (n % 7) for n in range(start, start + 10)]
                    sent += await client.append_many(stream, [b"x"] * 10, keys)
                got = []
                async with client.stream_reader(stream) as reader:
                    while len(got) < 100:
                        got.extend((await reader.next_batch()).ids)
                    kept = pickle.dumps(reader.position)
                position = pickle.loads(kept)
                self.assertEqual(len(position.shards), 3)
                async with client.stream_reader(stream, from_=position, until="latest") as reader:
                    async for batch in reader:
                        got.extend(batch.ids)
                    self.assertEqual((reader.gaps, reader.gap_count), ([], 0))
                self.assertEqual(sorted(got), sorted(sent))
                self.assertEqual(len(got), len(sent))

        run(main())

    def test_position_excludes_undelivered_batches(self):
        async def main():
            async with await self.connect() as client:
                stream = self.unique()
                await client.create_stream(stream)
                first = await client.append(stream, b"1")
                second = await client.append(stream, b"2")
                async with client.single_shard_reader(stream) as reader:
                    at_first = reader.position
                    # The batch arrives after its task was cancelled.
                    lost = reader._pull((False, None))
                    await asyncio.wait([lost])
                    self.assertEqual(reader.position, at_first)
                    reader._put_back(lost.result())
                    self.assertEqual(reader.position, at_first)
                    batch = await reader.next_batch()
                    self.assertEqual(batch.ids, (first,))
                    self.assertEqual(reader.position.last_read(first.shard_id), first)
                    self.assertEqual((await reader.next_batch()).ids, (second,))
                    self.assertEqual(reader.position.last_read(first.shard_id), second)

        run(main())

    def test_trimmed_records_are_reported_as_a_gap(self):
        async def main():
            async with await self.connect() as client:
                stream = self.unique()
                await client.create_stream(stream)
                ids = [await client.append(stream, b"%d" % n) for n in range(5)]
                await client.trim_shard(stream, ids[0].shard_id, ids[2])
                async with client.single_shard_reader(stream, from_=ids[0]) as reader:
                    batch = await reader.next_batch()
                    self.assertEqual(batch.ids, (ids[2],))
                    (gap,) = reader.gaps
                    self.assertEqual((gap.shard_id, gap.kind), (ids[0].shard_id, "trimmed"))
                    self.assertEqual((gap.first_batch, gap.last_batch), (ids[0].batch_id, ids[2].batch_id - 1))

        run(main())

    def test_times_are_accepted_as_offsets(self):
        async def main():
            async with await self.connect() as client:
                stream = self.unique()
                await client.create_stream(stream, backlog_duration_secs=datetime.timedelta(hours=1))
                self.assertEqual((await client.get_stream(stream)).backlog_duration_secs, 3600)
                before = await client.append(stream, b"1")
                time = stored = datetime.datetime.now(datetime.timezone.utc)
                # Times of records are whole milliseconds.
                while time < stored + datetime.timedelta(milliseconds=2):
                    time = datetime.datetime.now(datetime.timezone.utc)
                after = await client.append(stream, b"2")
                milliseconds = time.timestamp() * 1000
                places = [
                    time,
                    time.astimezone().replace(tzinfo=None),
                    time.isoformat(),
                    milliseconds,
                    int(milliseconds),
                ]
                for place in places:
                    async with client.single_shard_reader(stream, from_=place, until="latest") as reader:
                        self.assertEqual([batch.ids async for batch in reader], [(after,)], place)
                self.assertLess(before, after)
                for place in (
                    datetime.datetime(1970, 1, 1, tzinfo=datetime.timezone.utc),
                    time.date() - datetime.timedelta(1),
                    "2026-01-31",
                ):
                    async with client.single_shard_reader(stream, from_=place, until="latest") as reader:
                        self.assertEqual([batch.ids async for batch in reader], [(before,), (after,)], place)
                for seconds in (time.timestamp(), int(time.timestamp())):
                    with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "milliseconds"):
                        client.single_shard_reader(stream, from_=seconds)
                    with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "milliseconds"):
                        client.trim_stream(stream, seconds)
                for _ in range(2):
                    await client.trim_stream(stream, time)
                    async with client.single_shard_reader(stream, until="latest") as reader:
                        self.assertEqual([batch.ids async for batch in reader], [(after,)])

        run(main())


class Polled(ServerTestCase):
    def test_polled_reader_returns_each_batch_once(self):
        async def main():
            async with await self.connect() as client:
                stream = self.unique()
                await client.create_stream(stream)
                ids = [await client.append(stream, b"%d" % n) for n in range(10)]
                reader_id = self.unique("reader")
                async with client.polled_reader(stream, ids[0].shard_id, reader_id=reader_id) as reader:
                    self.assertEqual(reader.reader_id, reader_id)
                    self.assertEqual([batch.ids[0] for batch in await reader.read(4)], ids[:4])
                    # The batches arrive after their caller was cancelled.
                    lost = reader._pull(3)
                    await asyncio.wait([lost])
                    reader._put_back(lost.result())
                    self.assertEqual(reader.position.last_read(ids[0].shard_id), ids[3])
                    self.assertEqual([batch.ids[0] for batch in await reader.read(2)], ids[4:6])
                    got = []
                    while len(got) < 4:
                        got += [batch.ids[0] for batch in await reader.read(10)]
                    self.assertEqual(got, ids[6:])
                    self.assertEqual(await reader.read(), [])
                    with self.assertRaises(hstreamdb.InvalidArgumentError):
                        await reader.read(0)
                self.assertNotIn(reader_id, await client.list_shard_readers())

        run(main())


class Columns(ServerTestCase):
    def test_a_batch_is_read_column_by_column(self):
        async def main():
            async with await self.connect() as client:
                stream = self.unique()
                await client.create_stream(stream)
                payloads = [b"raw", {"a": [1, "x"]}, {"b": None}, memoryview(b"view")]
                attributes = [{"n": "1"}, None, {"n": "3"}, {}]
                await client.append_many(stream, payloads, ["k", "k", None, "k"], attributes, compression="zstd")
                async with client.single_shard_reader(stream) as reader:
                    batch = await reader.next_batch()
                self.assertEqual(batch.keys, ["k", "k", "", "k"])
                self.assertEqual(batch.kinds, ["raw", "hrecord", "hrecord", "raw"])
                self.assertEqual(batch.values(), [b"raw", {"a": [1, "x"]}, {"b": None}, b"view"])
                self.assertEqual(batch.attributes, [{"n": "1"}, {}, {"n": "3"}, {}])
                self.assertEqual(batch.payloads[2], hstreamdb.ReceivedRecord({"b": None}).payload)
                self.assertEqual([record.id for record in batch], list(batch.ids))
                self.assertFalse(batch.is_redelivered)

        run(main())

    def test_attributes_must_match_payloads(self):
        async def main():
            async with await self.connect() as client:
                for attributes in ([{}], [{}, {}, {}]):
                    with self.assertRaises(hstreamdb.InvalidArgumentError):
                        client.append_many("s", [b"1", b"2"], None, attributes)
                for wrong in (["text"], {"a": 1}, 7):
                    with self.assertRaises(TypeError):
                        client.append_many("s", [b"1"], None, wrong)

        run(main())


class Resources(unittest.TestCase):
    def test_streams_and_subscriptions_extend_the_upstream_tuples(self):
        stream = hstreamdb.Stream("s", 3, 60, 4, 1000)
        name, factor = stream
        self.assertEqual((name, factor), ("s", 3))
        self.assertEqual(stream, ("s", 3))
        self.assertEqual(pickle.loads(pickle.dumps(stream)).as_dict(), stream.as_dict())
        self.assertEqual(stream._asdict(), {"name": "s", "replication_factor": 3})
        self.assertEqual(stream.shard_count, 4)
        subscription = hstreamdb.Subscription("sub", "s", 5, 10, offset="latest")
        self.assertEqual(tuple(subscription), ("sub", "s", 5, 10))
        self.assertEqual(pickle.loads(pickle.dumps(subscription)).offset, "latest")
        # Copies keep only the tuple's fields.
        self.assertEqual(stream._replace(name="other").as_dict()["name"], "other")
        self.assertIsNone(stream._replace(name="other").shard_count)
        self.assertIsNone(subscription._replace(max_unacks=1).offset)
        self.assertEqual(hstreamdb.Stream("s", 1), hstreamdb.Stream("s", 1))


class Managing(ServerTestCase):
    def test_statistics_lookups_and_commands(self):
        async def main():
            async with await self.connect() as client:
                stream, subscription = self.unique(), self.unique("sub")
                await client.create_stream(stream)
                await client.create_subscription(subscription, stream)
                id = await client.append(stream, b"12345", key="k")
                names = ["stream.append_in_records", "stream.append_total"]
                stats = await client.get_stats_all_nodes(names)
                self.assertTrue(stats.is_complete)
                self.assertEqual(stats.totals["stream.append_in_records"][stream], 1)
                node = client.nodes[0]
                for each in (node, node.address):
                    one = await client.get_stats(each, ["stream.append_total"])
                    self.assertEqual((one.node, one.values["stream.append_total"][stream]), (node.address, 1))
                with self.assertRaises(hstreamdb.InvalidArgumentError):
                    client.get_stats(node, ["no.such"])
                rates = await client.stream_time_series(node, "append_in_records", stream, [60, 1.5])
                self.assertEqual(len(rates), 2)
                self.assertIn(stream, await client.stream_time_series_all(node, "append_in_bytes", [60]))
                everywhere = await client.stream_time_series_all_nodes("append_in_bytes", [60])
                self.assertEqual(everywhere.nodes, [node.address])
                with self.assertRaises(hstreamdb.InvalidArgumentError):
                    client.stream_time_series(node, "no_such_rate", stream, [1])
                for lookup in (
                    client.lookup_shard(id.shard_id),
                    client.lookup_subscription(subscription),
                    client.lookup_key("k"),
                    client.lookup_resource("stream", stream),
                ):
                    self.assertEqual((await lookup).address, node.address)
                with self.assertRaises(hstreamdb.InvalidArgumentError):
                    client.lookup_resource("planet", "x")
                self.assertEqual((await client.shard_for_key(stream, "k")).id, id.shard_id)
                self.assertEqual(await client.subscription_offsets(subscription), {})
                self.assertIn("type", await client.admin_command("server status", node=node))
                self.assertEqual(await client.refresh_nodes(), client.nodes)
                await client.reconnect()
                metrics = client.metrics()
                self.assertEqual(metrics["append_records"], 1)
                self.assertEqual(len(metrics["call_duration"]), 3)

        run(main())
