"""The shared test server and the base class of the tests."""

import asyncio
import atexit
import os
import time
import unittest
import uuid

import hstreamdb
from hstreamdb.testing import Server

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
os.environ.setdefault("HSTREAM_SERVER_BINARY", os.path.join(ROOT, "target", "debug", "hstream-server"))
#: The timeout for any wait in a test.
TEST_SECONDS = 60

_shared = None


def shared_server():
    """One server for all tests that do not stop it."""
    global _shared
    if _shared is None:
        _shared = Server()
        atexit.register(_shared.stop)
    return _shared


def run(coroutine, seconds=TEST_SECONDS):
    """Runs a coroutine on a new event loop, with a timeout."""

    async def bounded():
        return await asyncio.wait_for(coroutine, seconds)

    return asyncio.run(bounded())


async def connect(url, **options):
    """A client, for `run`."""
    return await hstreamdb.connect(url, **options)


class ServerTestCase(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.url = shared_server().url

    def unique(self, noun="stream"):
        return "%s-%s" % (noun, uuid.uuid4().hex[:12])


async def receive(consumer, count, seconds=30, ack=True):
    """Records of a consumer until there are `count`."""
    records = []
    deadline = time.monotonic() + seconds
    while len(records) < count:
        batch = await asyncio.wait_for(consumer.next_batch(), max(0.01, deadline - time.monotonic()))
        if batch is None:
            break
        records.extend(batch.records)
        if ack:
            batch.ack()
    return records
