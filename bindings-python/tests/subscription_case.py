"""A base class for tests that need a stream with a subscription, and a blocking client."""

import importlib
import threading
import unittest

from server_process import ServerTestCase
from timing import HANG_SECONDS


def optional(module):
    """Imports a module, or skips the test."""
    try:
        return importlib.import_module(module)
    except ImportError:
        raise unittest.SkipTest("%s is not installed" % module) from None


class SubscriptionCase(ServerTestCase):
    def setUp(self):
        self.client = self.connect_sync()
        self.addCleanup(self.client.close)
        # Closing the client ends a run that would otherwise hang.
        watchdog = threading.Timer(HANG_SECONDS, self.client.close, (1,))
        watchdog.start()
        self.addCleanup(watchdog.cancel)

    def subscribe(self, payloads=(), keys=None, **options):
        """Creates a stream and a subscription of the same name, and appends the payloads as one batch."""
        name = self.unique().replace("-", "_")
        self.client.create_stream(name)
        if "max_deliveries" in options:
            options["dead_letter_stream"] = self.client.create_stream(name + "_dead").name
        self.client.create_subscription(name, name, **options)
        if payloads:
            self.client.append_many(name, payloads, keys)
        return name

    def read(self, stream, count, **options):
        """Waits for the first records of a stream."""
        records = []
        with self.client.stream_reader(stream, timeout_ms=HANG_SECONDS * 1000, **options) as reader:
            while len(records) < count:
                records.extend(reader.next_batch())
        return records
