"""Runs all tests in this folder, or the named modules. The last line has the counts."""

import os
import signal
import sys
import sysconfig
import time
import unittest

HERE = os.path.dirname(os.path.abspath(__file__))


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
                times.write("%.3f\tpython\t%d.%d %s\n" % ((seconds,) + sys.version_info[:2] + (test.id(),)))


def main():
    # Background jobs of a shell inherit an ignored SIGINT, but some tests need it.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    sys.path.insert(0, HERE)
    names = sys.argv[1:]
    loader = unittest.defaultTestLoader
    suite = loader.loadTestsFromNames(names) if names else loader.discover(HERE)
    result = unittest.TextTestRunner(verbosity=1, resultclass=Timed).run(suite)
    bad = len(result.failures) + len(result.errors) + len(result.unexpectedSuccesses)
    if sysconfig.get_config_var("Py_GIL_DISABLED") and sys._is_gil_enabled():
        print("a module has enabled the GIL, so not all tests ran without it")
        bad += 1
    good = max(0, result.testsRun - bad - len(result.skipped))
    print("tests: %d good, %d bad" % (good, bad), flush=True)
    return 0 if good and not bad else 1


if __name__ == "__main__":
    sys.exit(main())
