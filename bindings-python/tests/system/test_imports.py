"""Imports every module of the package. The optional libraries must be installed, so that none is skipped."""

import importlib
import pkgutil
import unittest

import hstreamdb


class Imports(unittest.TestCase):
    def test_every_module_imports(self) -> None:
        names = {module.name for module in pkgutil.walk_packages(hstreamdb.__path__, "hstreamdb.")}
        self.assertLessEqual({"hstreamdb.arrow", "hstreamdb.frames", "hstreamdb.testing.fixtures"}, names)
        for name in sorted(names):
            with self.subTest(name):
                importlib.import_module(name)
