"""Runs all tests in this folder. The last line reports how many passed."""

import logging
import os
import sys
import time
import unittest

import hstreamdb

HERE = os.path.dirname(os.path.abspath(__file__))
WHICH = "our package in its place" if hasattr(hstreamdb, "connect") else "published python"


class Timed(unittest.TextTestResult):
    """Appends a line `seconds, suite, test` to the file HSTREAM_TEST_TIMES for each test."""

    def startTest(self, test):
        super().startTest(test)
        self.began = time.monotonic()

    def stopTest(self, test):
        seconds = time.monotonic() - self.began
        super().stopTest(test)
        path = os.environ.get("HSTREAM_TEST_TIMES")
        if path:
            with open(path, "a", encoding="utf-8") as times:
                times.write("%.3f\tpublished\t%s: %s\n" % (seconds, WHICH, test.id()))


def main():
    sys.path.insert(0, HERE)
    # The client logs every switch of nodes and every empty flush.
    logging.disable(logging.ERROR)
    names = sys.argv[1:]
    loader = unittest.defaultTestLoader
    suite = loader.loadTestsFromNames(names) if names else loader.discover(HERE)
    result = unittest.TextTestRunner(verbosity=1, resultclass=Timed).run(suite)
    bad = len(result.failures) + len(result.errors) + len(result.unexpectedSuccesses)
    good = max(0, result.testsRun - bad - len(result.skipped))
    for test, reason in result.skipped:
        print("skipped: %s: %s" % (test, reason))
    print("%s: %d passed, %d failed" % (WHICH, good, bad), flush=True)
    return 0 if good and not bad else 1


if __name__ == "__main__":
    sys.exit(main())
