"""Runs the tests of the programs in `examples/python`."""

import importlib.util
import os
import sys
import unittest

from server_process import ROOT

EXAMPLES = os.path.join(ROOT, "examples", "python")


def load_tests(loader, tests, pattern):
    sys.path.append(EXAMPLES)
    tests.addTests(loader.loadTestsFromName("test_transform"))
    if importlib.util.find_spec("opentelemetry") is not None:
        tests.addTests(loader.loadTestsFromName("test_orders"))
    return tests


class Size(unittest.TestCase):
    def test_the_order_service_is_under_60_lines(self):
        with open(os.path.join(EXAMPLES, "orders.py"), encoding="utf-8") as file:
            self.assertLess(len(file.readlines()), 60)
