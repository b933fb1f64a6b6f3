"""The shared test server and the base class of the tests."""

import asyncio
import atexit
import os
import unittest
import uuid
from typing import Any

import hstreamdb
import hstreamdb.sync
from hstreamdb.testing import Server
from timing import HANG_SECONDS, LONG_MS

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
os.environ.setdefault("HSTREAM_SERVER_BINARY", os.path.join(ROOT, "target", "debug", "hstream-server"))
#: Client options under which a stalled machine causes no timeout and no retry.
LONG_TIMEOUTS = {"connect_timeout_ms": LONG_MS, "request_timeout_ms": LONG_MS, "total_timeout_ms": LONG_MS}

_shared = None


def shared_server():
    """One server for all tests that do not stop it."""
    global _shared
    if _shared is None:
        _shared = Server()
        atexit.register(_shared.stop)
    return _shared


def run(coroutine):
    """Runs a coroutine on a new event loop, with a timeout."""

    async def bounded():
        return await asyncio.wait_for(coroutine, HANG_SECONDS)

    return asyncio.run(bounded())


async def connect(url, **options):
    """A client, for `run`."""
    return await hstreamdb.connect(url, **LONG_TIMEOUTS, **options)


class ServerTestCase(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.url = shared_server().url

    def connect(self, **options: Any) -> Any:
        return hstreamdb.connect(self.url, **{**LONG_TIMEOUTS, **options})

    def connect_sync(self, **options: Any) -> hstreamdb.sync.SyncClient:
        return hstreamdb.sync.connect(self.url, **{**LONG_TIMEOUTS, **options})

    def unique(self, noun="stream"):
        return "%s-%s" % (noun, uuid.uuid4().hex[:12])


async def receive(consumer, count, ack=True):
    """Records of a consumer until there are `count`."""
    records = []
    while len(records) < count:
        batch = await consumer.next_batch()
        if batch is None:
            break
        records.extend(batch.records)
        if ack:
            batch.ack()
    return records
