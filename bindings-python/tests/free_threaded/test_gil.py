"""Tests the import in a free-threaded interpreter."""

import subprocess
import sys
import unittest


class FreeThreading(unittest.TestCase):
    def test_the_import_leaves_the_gil_disabled(self):
        program = "import sys, hstreamdb, hstreamdb.sync, hstreamdb.testing; print(sys._is_gil_enabled())"
        self.assertEqual(
            subprocess.check_output([sys.executable, "-I", "-Werror", "-c", program], text=True), "False\n"
        )
        self.assertFalse(sys._is_gil_enabled())
