"""Tests `transform.py` against a real server, with kills: `python -m unittest test_transform` in this folder."""

import os
import subprocess
import sys
import tempfile
import time
import unittest
from typing import Any, Callable, List, Tuple

import hstreamdb.sync
import hstreamdb.testing
import transform
from transform import BASKETS, ITEMS


class Transform(unittest.TestCase):
    def setUp(self) -> None:
        self.server = hstreamdb.testing.Server()
        self.addCleanup(self.server.stop)
        self.client = hstreamdb.sync.connect(self.server.url)
        self.addCleanup(self.client.close)
        self.client.create_stream(BASKETS)
        self.client.create_stream(ITEMS, shard_count=4)
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.checkpoint = os.path.join(folder.name, "checkpoint")
        self.expected: List[Tuple[int, str]] = []
        self.baskets = 0

    def add_batches(self, count: int) -> hstreamdb.RecordId:
        """Appends batches of five baskets with 0 to 3 items each, and returns the last id."""
        for _ in range(count):
            numbers = range(self.baskets, self.baskets + 5)
            items = {n: ["item-%d" % (n + at) for at in range(n % 4)] for n in numbers}
            ids = self.client.append_many(BASKETS, [{"id": n, "items": items[n]} for n in numbers])
            self.expected += [(n, item) for n in numbers for item in items[n]]
            self.baskets += 5
        return ids[-1]

    def start(self) -> "subprocess.Popen[bytes]":
        [shard] = self.client.list_shards(BASKETS)
        command = [sys.executable, transform.__file__, str(shard.id), self.checkpoint]
        job = subprocess.Popen(command, env={**os.environ, "HSTREAM_URL": self.server.url}, stderr=subprocess.PIPE)
        self.addCleanup(job.communicate)
        self.addCleanup(job.kill)
        return job

    def items(self) -> List[Tuple[int, str]]:
        with self.client.stream_reader(ITEMS, until="latest") as reader:
            items: List[Any] = [item for batch in reader for item in batch.values()]
        return sorted((item["basket"], item["item"]) for item in items)

    def wait_until(self, job: "subprocess.Popen[bytes]", condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + 120
        while not condition():
            if job.poll() is not None:
                self.fail(job.communicate()[1])
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.02)

    def test_each_item_is_stored_once_through_kills_of_the_job_and_the_server(self) -> None:
        for round in range(5):
            before = len(self.items())
            self.add_batches(20)
            job = self.start()
            self.wait_until(job, lambda before=before: len(self.items()) > before)  # type: ignore[misc]
            if round % 2:
                self.server.kill()
            job.kill()
            job.wait()
            if round % 2:
                self.server.restart()
        self.add_batches(1)
        self.wait_until(self.start(), lambda: set(self.items()) == set(self.expected))
        self.assertEqual(self.items(), sorted(self.expected))

    def test_a_trim_beyond_the_checkpoint_stops_the_job(self) -> None:
        self.add_batches(1)
        job = self.start()
        self.wait_until(job, lambda: self.items() == sorted(self.expected))
        job.kill()
        job.wait()
        stored = self.items()
        self.client.trim_shards(BASKETS, [self.add_batches(1)])
        self.add_batches(1)
        self.assertIn(b"baskets are missing", self.start().communicate(timeout=120)[1])
        self.assertEqual(self.items(), stored)
