"""Tests creating streams and subscriptions that exist."""

from hstreamdb.errors import FailedPreconditionError
from table_case import TableCase
from timing import wait_until


class Existing(TableCase):
    def test_differences_are_logged_or_refused(self) -> None:
        with self.assertLogs("hstreamdb", "WARNING") as logs:
            self.assertEqual(self.client.create_stream(self.stream, retention_bytes=9).name, self.stream)
            # The core's log reaches Python on another thread.
            wait_until(lambda: logs.output)
        self.assertIn("retention_bytes 0 instead of 9", logs.output[0])
        with self.assertRaisesRegex(FailedPreconditionError, "shard_count 1 instead of 2"):
            self.client.create_stream(self.stream, shard_count=2)
        first, second = (self.client.create_subscription(self.stream, self.stream) for _ in range(2))
        self.assertEqual(first, second)
