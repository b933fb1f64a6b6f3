"""junit.py REPORT SUITE [SKIPPED]: counts the tests in a JUnit report and records their durations.

SKIPPED is the number of skipped tests that the report does not list.
The file that HSTREAM_TEST_TIMES names gets a line `SECONDS<TAB>SUITE<TAB>NAME` for each test.

junit.py REPORT --failed: prints a cargo-nextest filter for the first ten failed tests.
"""

import os
import sys
import xml.etree.ElementTree as ElementTree


def main(report: str, suite: str, unlisted: str = "0") -> int:
    try:
        cases = list(ElementTree.parse(report).getroot().iter("testcase"))
    except (OSError, ElementTree.ParseError) as error:
        print(f"{suite}: no report of the tests: {error}")
        return 1
    failures = [case for case in cases if case.find("failure") is not None or case.find("error") is not None]
    if suite == "--failed":
        print(" | ".join(f"test(={case.get('name')})" for case in failures[:10]) or "none()")
        return 0
    failed = len(failures)
    skipped = sum(1 for case in cases if case.find("skipped") is not None)
    times = os.environ.get("HSTREAM_TEST_TIMES")
    if times:
        with open(times, "a", encoding="utf-8") as lines:
            for case in cases:
                name = f"{case.get('classname')} {case.get('name')}"
                lines.write(f"{float(case.get('time') or 0):.3f}\t{suite}\t{name}\n")
    print(f"{suite}: {len(cases) - failed - skipped} passed, {failed} failed, {skipped + int(unlisted)} skipped")
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
