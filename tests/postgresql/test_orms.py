"""Runs a Django program and a Sequelize program on both servers."""

from __future__ import annotations

import os
import sys
import unittest
from pathlib import Path

from harness import Comparison

PROGRAMS = Path(__file__).with_name("orms")


@unittest.skipUnless(os.environ.get("HSTREAM_TEST_ALL"), "needs HSTREAM_TEST_ALL")
class Orms(Comparison):
    def test_django(self) -> None:
        self.same(lambda endpoint: endpoint.run(sys.executable, str(PROGRAMS / "django_app.py")))

    def test_sequelize(self) -> None:
        self.same(lambda endpoint: endpoint.run("node", str(PROGRAMS / "sequelize.mjs"), endpoint.url))
