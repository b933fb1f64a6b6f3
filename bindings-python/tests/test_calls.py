"""Tests the Python-specific arguments and results of management calls."""

import datetime
import os
import pickle
import time
import unittest

import hstreamdb
import hstreamdb.sync
from hstreamdb.testing import Server
from server_process import LONG_TIMEOUTS, ROOT, ServerTestCase, run
from timing import HANG_SECONDS


class Results(ServerTestCase):
    def setUp(self):
        self.client = self.connect_sync()
        self.addCleanup(self.client.close)
        self.stream = self.unique()
        self.client.create_stream(self.stream, shard_count=2)

    def test_shards_have_their_stream_name_and_hash_range(self):
        shards = self.client.list_shards(self.stream)
        self.assertEqual([shard.stream_name for shard in shards], [self.stream] * 2)
        self.assertEqual((shards[0].start, shards[0].end + 1, shards[1].end), (0, shards[1].start, 2**128 - 1))
        self.assertIsInstance(shards[0], hstreamdb.Shard)
        self.assertIn(self.client.shard_for_key(self.stream, "k"), shards)

    def test_trim_shards_returns_trim_points_by_shard(self):
        ids = self.client.append_many(self.stream, [b"x"] * 20, keys=["%d" % number for number in range(20)])
        first = {}
        for id in ids:
            first.setdefault(id.shard_id, id)
        self.assertEqual(len(first), 2)
        self.assertEqual(self.client.trim_shards(self.stream, ids), first)
        one = ids[0]
        self.assertEqual(self.client.trim_shards(self.stream, one), {one.shard_id: one})

    def test_released_tuples_keep_their_length_and_gain_attributes(self) -> None:
        name = self.unique("sub")
        policy = self.client.create_subscription(name, self.stream, hold_records=True).policy
        status = self.client.subscription_status(name)
        storage = pickle.loads(pickle.dumps(self.client.stream_storage(self.stream)))
        self.assertEqual((len(policy), len(status), len(storage)), (6, 16, 4))
        self.assertEqual((policy.hold_records, status.removed_unread_records, storage.holders[0].name), (True, 0, name))
        self.assertIn("holders=[StreamHolder(", repr(storage))

    def test_a_subscription_comes_with_its_checkpoints(self):
        name = self.unique("sub")
        created = self.client.create_subscription(name, self.stream, ack_timeout_secs=datetime.timedelta(minutes=1))
        id = self.client.append(self.stream, b"x")
        with self.client.consumer(name) as consumer:
            next(consumer).ack()
        subscription, checkpoints = self.client.get_subscription(name)
        self.assertIsInstance(subscription, hstreamdb.Subscription)
        self.assertEqual(subscription.as_dict(), created.as_dict())
        self.assertEqual(subscription.ack_timeout, 60)
        self.assertEqual(checkpoints[id.shard_id], id.batch_id)


class Connectors(unittest.TestCase):
    def test_connector_offsets_are_dicts(self):
        program = os.path.join(ROOT, "server-sim", "tests", "connectors", "fixtures", "source.py")
        if not os.path.exists(program):
            self.skipTest("not in a checkout")
        # The connector needs a newer Python than some of the tested interpreters.
        server = Server(args=["--io-connector", "source counter python3 -S -E %s" % program])
        self.addCleanup(server.stop)
        with hstreamdb.sync.connect(server.url, **LONG_TIMEOUTS) as client:
            config = {"config": {"password": "geheim"}}
            created = client.create_connector("c", "source", "counter", config)
            self.assertIsInstance(created, hstreamdb.Connector)
            self.assertNotIn("geheim", repr(created))
            deadline = time.monotonic() + HANG_SECONDS
            while not client.get_connector("c").offsets:
                self.assertLess(time.monotonic(), deadline, client.connector_logs("c"))
                time.sleep(0.05)
            (offset,) = client.get_connector("c").offsets
            self.assertIsInstance(offset, dict)
            self.assertEqual([each.name for each in client.list_connectors()], ["c"])
            client.delete_connector("c")


class Arguments(ServerTestCase):
    def test_wrong_types_are_type_errors_that_name_the_argument(self):
        with self.connect_sync() as client:
            node = client.nodes[0]
            for name, call in (
                ("name", lambda: client.create_stream(5)),
                ("shard_id", lambda: client.tail_record_id("s", "1")),
                ("force", lambda: client.delete_stream("s", force=1)),
                ("before", lambda: client.trim_shard("s", 1, None)),
                ("ids", lambda: client.trim_shards("s", [1])),
                ("shard_count", lambda: client.create_stream("s", shard_count=object())),
                ("config", lambda: client.create_connector("c", "sink", "mysql", object())),
                ("schema", lambda: client.register_schema(hstreamdb.Schema(4, []))),
                ("stats", lambda: client.get_stats(node, "stream.append_total")),
                ("intervals", lambda: client.stream_time_series_all(node, "append_in_bytes", 60)),
                ("timeout", lambda: client.echo("x", timeout="1")),
            ):
                with self.assertRaisesRegex(TypeError, name):
                    call()
            with self.assertRaises(ValueError):
                client.stream_time_series_all(node, "append_in_bytes", [-1])

    def test_wrong_values_are_refused_before_anything_is_awaited(self):
        async def main():
            async with self.connect() as client:
                for words, call in (
                    ("before: .*use earliest, latest", lambda: client.trim_shard("s", 1, "soon")),
                    ("kind: .*source, sink", lambda: client.connector_spec("up", "mysql")),
                    (r"stats: .*table of statistics", lambda: client.get_stats_all_nodes(["no.such"])),
                    ("node: ", lambda: client.admin_command("server status", node="no host:1")),
                    ("options are from_, ", lambda: client.create_shard_reader("s", 1, no_such_option=1)),
                    ("polled reader", lambda: client.create_shard_reader("s", 1, max_batches=1)),
                ):
                    with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, words):
                        call()

        run(main())


class Timeouts(unittest.TestCase):
    def test_a_call_ends_within_its_own_timeout(self):
        server = Server()
        self.addCleanup(server.stop)

        async def on_a_loop():
            async with hstreamdb.connect(server.url, **LONG_TIMEOUTS) as client:
                server.pause()
                try:
                    with self.assertRaises(hstreamdb.TimeoutError):
                        await client.list_streams(timeout=0.2)
                finally:
                    server.resume()
                # The client's own timeouts are unchanged.
                self.assertEqual(await client.list_streams(), [])

        run(on_a_loop())
        with hstreamdb.sync.connect(server.url, **LONG_TIMEOUTS) as client:
            server.pause()
            try:
                with self.assertRaises(hstreamdb.TimeoutError):
                    client.echo("x", timeout=0.2)
            finally:
                server.resume()
            self.assertEqual(client.echo("x", timeout=HANG_SECONDS), "x")
