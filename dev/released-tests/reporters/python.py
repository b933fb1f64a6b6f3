"""python.py FOLDER MODULE [TEST...]: runs a unittest module, or some of its tests, and prints the outcome of each."""

from __future__ import annotations

import sys
import unittest


class Result(unittest.TextTestResult):
    started: list[unittest.TestCase] = []

    def startTest(self, test: unittest.TestCase) -> None:
        super().startTest(test)
        self.started.append(test)


def main(folder: str, module: str, *tests: str) -> None:
    sys.path[0] = folder
    suite = unittest.defaultTestLoader.loadTestsFromNames(tests or [module])
    result = unittest.TextTestRunner(resultclass=Result).run(suite)
    outcomes = {test.id(): "passed" for test in Result.started}
    for outcome, found in ("skipped", result.skipped), ("failed", result.failures + result.errors):
        for test, _ in found:
            # A subtest counts for its test, and a failed import or class setup for the module.
            name = getattr(test, "test_case", test).id()
            outcomes[name if name.startswith("test_") else module] = outcome
    for name, outcome in outcomes.items():
        print(f"outcome\t{outcome}\t{name}")
    print("\nall outcomes are reported")


if __name__ == "__main__":
    main(*sys.argv[1:])
