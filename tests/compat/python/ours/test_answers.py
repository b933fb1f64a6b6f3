"""Tests our client's query, view, schema and connector calls against a stub of an upstream node."""

import json
import unittest

import hstreamdb
from published_node import CREATED, PublishedNode

SQL = "CREATE VIEW cities AS SELECT city, COUNT(*) AS n FROM trips GROUP BY city;"


class Answers(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        node = PublishedNode()
        await node.__aenter__()
        self.addAsyncCleanup(node.__aexit__)
        self.client = await hstreamdb.connect("hstream://127.0.0.1:%d" % node.port)
        self.addAsyncCleanup(self.close)

    async def close(self):
        await self.client.close()

    async def not_found(self, call, code, name):
        """Checks every attribute of the error."""
        with self.assertRaises(hstreamdb.NotFoundError) as raised:
            await call
        error = raised.exception
        self.assertEqual((error.kind, error.status, error.code, error.extra), ("not_found", 5, code, name))
        self.assertEqual(error.node, self.client.nodes[0].address)
        self.assertFalse(error.may_have_been_applied)
        self.assertIn("NotFound", error.message)

    async def test_queries(self):
        client = self.client
        made = await client.create_query("q", SQL)
        expected = hstreamdb.Query("q", "running", CREATED * 1000, SQL, ["trips"], "cities", "view", 1)
        self.assertEqual(made, expected)
        self.assertEqual(await client.list_queries(), [expected])
        await client.pause_query("q")
        self.assertEqual((await client.get_query("q")).state, "paused")
        await client.resume_query("q")
        self.assertEqual((await client.get_query("q")).state, "running")
        await client.terminate_query("q")
        self.assertEqual((await client.get_query("q")).state, "terminated")
        await client.delete_query("q")
        await self.not_found(client.get_query("q"), 400, "q")
        spaced = await client.create_query("q2", SQL, namespace="team_")
        self.assertEqual((spaced.sources, spaced.result), (["team_trips"], "team_cities"))
        self.assertEqual(await client.execute("SHOW STREAMS;"), [{"explain": "plan of SHOW STREAMS;"}])
        self.assertEqual(await client.parse_sql("SELECT * FROM cities"), "cities")

    async def test_views(self):
        client = self.client
        await client.create_query("q", SQL)
        expected = hstreamdb.View("cities", "running", CREATED * 1000, SQL, ["city", "n"], "q")
        self.assertEqual(await client.list_views(), [expected])
        self.assertEqual(await client.get_view("cities"), expected)
        # Too large for a float.
        self.assertEqual(await client.execute("SELECT * FROM cities;"), [{"city": "Ulm", "n": 9007199254740993}])
        await client.delete_view("cities")
        await client.delete_view("cities", ignore_missing=True)
        await self.not_found(client.delete_view("cities"), 400, "cities")

    async def test_schemas(self):
        columns = [
            hstreamdb.Column(0, "city", "STRING", True, False),
            hstreamdb.Column(1, "n", "INTEGER", False, True),
        ]
        schema = hstreamdb.Schema("trips", columns)
        await self.client.register_schema(schema)
        self.assertEqual(await self.client.get_schema("trips"), schema)
        await self.client.unregister_schema("trips")
        with self.assertRaises(hstreamdb.NotFoundError):
            await self.client.get_schema("trips")

    async def test_connectors(self):
        client, config = self.client, json.dumps({"host": "h", "password": "geheim"})
        made = await client.create_connector("c", "source", "mysql", config)
        self.assertEqual((made.name, made.kind, made.target, made.state), ("c", "SOURCE", "mysql", "RUNNING"))
        self.assertEqual((made.created_ms, made.offsets), (CREATED * 1000 + 5, [{"position": 7}]))
        self.assertEqual((made.task_id, made.node, made.docker_status), ("task-1", "node-1", "running"))
        self.assertEqual((made.config, made.image), (config, "connector/source-mysql:latest"))
        self.assertNotIn("geheim", repr(made))
        self.assertEqual(await client.list_connectors(), [made])
        await client.pause_connector("c")
        self.assertEqual((await client.get_connector("c")).state, "STOPPED")
        await client.resume_connector("c")
        self.assertEqual((await client.get_connector("c")).state, "RUNNING")
        spec = json.loads(await client.connector_spec("sink", "mysql"))
        self.assertEqual(spec["target"], "mysql")
        self.assertEqual(spec["type"].upper(), "SINK")
        self.assertEqual(await client.connector_logs("c", 5, 10), "c 5 10")
        await client.delete_connector("c")
        await self.not_found(client.get_connector("c"), 600, "c")
