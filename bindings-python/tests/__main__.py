"""Runs the tests of this folder in one process, or the named ones, such as `test_sync` or `system.test_duckdb`."""

import sys
from pathlib import Path

from runner import run_tests

if __name__ == "__main__":
    sys.exit(run_tests("python", Path(__file__).resolve().parent, sys.argv[1:]))
