"""Runs tests in this process and counts their results. The tests of the upstream client use it, too."""

import faulthandler
import os
import signal
import sys
import sysconfig
import time
import unittest
from pathlib import Path
from typing import List

from timing import HANG_SECONDS


class TimedResult(unittest.TextTestResult):
    """Ends the process if a test hangs. Appends `seconds, suite, test` to the file HSTREAM_TEST_TIMES for each test."""

    suite = ""
    passed = 0

    def startTest(self, test: unittest.TestCase) -> None:
        super().startTest(test)
        # The margin lets a test's own deadline report first.
        faulthandler.dump_traceback_later(HANG_SECONDS + 30, exit=True)
        self.began = time.monotonic()

    def addSuccess(self, test: unittest.TestCase) -> None:
        super().addSuccess(test)
        self.passed += 1

    def stopTest(self, test: unittest.TestCase) -> None:
        super().stopTest(test)
        path = os.environ.get("HSTREAM_TEST_TIMES")
        # Python 3.12.1 does not start a test that a decorator skips.
        began = vars(self).pop("began", None)
        if path and began:
            with open(path, "a", encoding="utf-8") as times:
                times.write(f"{time.monotonic() - began:.3f}\t{self.suite}\t{test.id()} ({Path(sys.prefix).name})\n")


def count_line(suite: str, passed: int, failed: int, skipped: int) -> str:
    return f"{suite}: {passed} passed, {failed} failed, {skipped} skipped"


def run_tests(suite: str, folder: Path, names: List[str]) -> int:
    """Runs the named tests, or else those in `folder`. Prints the counts and returns the exit status."""
    faulthandler.enable()
    # Background jobs of a shell inherit an ignored SIGINT, but some tests need it.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    sys.path.insert(0, str(folder))
    tests = unittest.defaultTestLoader.loadTestsFromNames(
        names or sorted(path.stem for path in folder.glob("test_*.py"))
    )
    total = tests.countTestCases()
    TimedResult.suite = suite
    result = unittest.TextTestRunner(resultclass=TimedResult).run(tests)
    failed = len(result.failures) + len(result.errors) + len(result.unexpectedSuccesses)
    if sysconfig.get_config_var("Py_GIL_DISABLED") and sys._is_gil_enabled():
        print("a module has enabled the GIL, so not all tests ran without it")
        failed += 1
    for test, reason in result.skipped:
        print(f"skipped: {test.id()}: {reason}")
    # unittest reports a skipped module as one test.
    print(count_line(suite, result.passed, failed, max(0, total - result.passed - failed)), flush=True)
    return 1 if failed or not total else 0
