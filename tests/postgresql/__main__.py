"""Runs the named tests, or those of all modules `test_*.py`."""

from __future__ import annotations

import os
import sys
import unittest
from pathlib import Path

import harness


def main() -> int:
    # These would redirect the clients, or change their sessions.
    for name in [name for name in os.environ if name.startswith("PG")]:
        del os.environ[name]
    names = sys.argv[1:] or sorted(path.stem for path in Path(__file__).parent.glob("test_*.py"))
    with harness.SHARED:
        result = unittest.TextTestRunner().run(unittest.defaultTestLoader.loadTestsFromNames(names))
    # A test counts once, however many of its subtests fail.
    failed = len({getattr(test, "test_case", test).id() for test, _ in result.failures + result.errors})
    skipped = len(result.skipped)
    print(f"postgresql: {max(result.testsRun - failed - skipped, 0)} passed, {failed} failed, {skipped} skipped")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
