"""The base class of the tests of Arrow tables."""

import importlib
import sys
import unittest

import hstreamdb.sync
from hstreamdb._native import HRecord
from server_process import ServerTestCase


def library(name):
    """Imports an optional package, or skips the test."""
    if name.partition(".")[0] in ("pandas", "pyarrow") and sys.version_info < (3, 8):
        raise unittest.SkipTest("tables need pyarrow 15, which needs Python 3.8")
    try:
        return importlib.import_module(name)
    except ImportError as error:
        raise unittest.SkipTest(str(error)) from None


class TableCase(ServerTestCase):
    def setUp(self):
        self.client = self.connect_sync()
        self.addCleanup(self.client.close)
        self.new_stream()

    def new_stream(self, records=(), **options):
        self.stream = self.unique().replace("-", "_")
        self.client.create_stream(self.stream, **options)
        # An `HRecord` takes labels as they are stored.
        records = [HRecord(record) if isinstance(record, dict) else record for record in records]
        return self.client.append_many(self.stream, records) if records else []

    def reader(self, **options):
        return self.client.stream_reader(self.stream, until="latest", **options)

    def records(self):
        with self.reader() as reader:
            return [record for batch in reader for record in batch.records]

    def append(self, table, **options):
        with self.client.producer(self.stream) as producer:
            return producer.append_table(table, **options)

    def assert_refused(self, table, reason):
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, 'field "x.*' + reason) as caught:
            self.append(table)
        self.assertEqual((caught.exception.errors[0][0], self.records()), (0, []))
