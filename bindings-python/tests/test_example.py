"""Runs the tests of the programs in `examples/python`."""

import os
import sys
import unittest
from pathlib import Path

from server_process import ROOT

EXAMPLES = os.path.join(ROOT, "examples", "python")


def load_tests(loader, tests, pattern):
    sys.path.append(EXAMPLES)
    tests.addTests(loader.loadTestsFromName("test_transform"))
    tests.addTests(loader.loadTestsFromName("test_orders"))
    return tests


class Manual(unittest.TestCase):
    def test_the_fastapi_page_shows_the_code_of_the_web_service(self):
        page, program = Path(ROOT, "docs", "guides", "clients", "fastapi.md"), Path(EXAMPLES, "web_service.py")
        for definition in page.read_text("utf-8").split("```")[1][len("python\n") :].split("\n\n\n"):
            self.assertIn(definition, program.read_text("utf-8"))


class Size(unittest.TestCase):
    def test_the_order_service_is_under_60_lines(self):
        with open(os.path.join(EXAMPLES, "orders.py"), encoding="utf-8") as file:
            self.assertLess(len(file.readlines()), 60)
