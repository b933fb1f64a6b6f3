"""Runs a release's client tests and conformance scenarios, unchanged, against this tree's packages and server.

It builds and installs nothing of this tree; `make test-all PARTS=released_tests` does that first.
The last line is `released-tests: N passed, N failed, N skipped`. A failure that may-fail/ lists counts as skipped.
"""

from __future__ import annotations

import argparse
import os
import signal
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from checkout import Checkout, releases
from may_fail import MayFail
from suites import SUITES, Group


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="dev/released-tests", description=__doc__)
    known = releases()
    parser.add_argument("release", nargs="?", choices=known, default=known[-1], help="default: the newest")
    parser.add_argument("--suites", nargs="+", choices=SUITES, default=list(SUITES))
    parser.add_argument(
        "--only", nargs="+", default=[""], help="parts of the names of test files, Rust tests or conformance languages"
    )
    parser.add_argument("--again", action="store_true", help="use the packages and programs of the last run")
    return parser.parse_args()


def run_suite(suite: str, groups: list[Group], may_fail: MayFail) -> Counter[str]:
    counts: Counter[str] = Counter()
    # The conformance runner has parallel jobs of its own.
    with ThreadPoolExecutor(1 if suite == "conformance" else 2 * (os.cpu_count() or 1)) as pool:
        runs = list(pool.map(lambda group: group.run([]), groups))
    for group, (outcomes, log) in zip(groups, runs, strict=True):
        failed = [test for test in outcomes if outcomes[test] == "failed" and not may_fail.reason(suite, test)]
        if failed:
            # A released test that depends on the machine's speed cannot be corrected, so it runs once more, alone.
            is_whole = group.name in failed
            repeated, log = group.run([] if is_whole else failed)
            outcomes = (
                repeated if is_whole else {**outcomes, **{t: "passed" for t in failed if repeated.get(t) == "passed"}}
            )
        for test, outcome in outcomes.items():
            if outcome == "failed" and (reason := may_fail.reason(suite, test)):
                outcome = "skipped"
                print(f"  listed ({reason}): {suite} {test}")
            elif outcome == "failed":
                print(f"  FAILED: {suite} {test}\n    see {log}")
            elif test in failed:
                print(f"  passed only alone: {suite} {test}")
            counts[outcome] += 1
    return counts


def main() -> int:
    arguments = parse_arguments()
    # A background job ignores SIGINT, and the tests of Ctrl-C would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    sys.stdout.reconfigure(line_buffering=True)
    may_fail = MayFail(arguments.release, is_newest=arguments.release == releases()[-1])
    checkout = Checkout(arguments.release)
    if not arguments.again:
        checkout.create()
    total: Counter[str] = Counter()
    for suite in arguments.suites:
        print(f"The suite {suite} of {arguments.release}")
        try:
            groups = [group for group in SUITES[suite](checkout) if any(part in group.name for part in arguments.only)]
        except subprocess.CalledProcessError as error:
            print(f"  {error.cmd[0]} has failed")
            groups = []
        counts = run_suite(suite, groups, may_fail)
        print("  " + (", ".join(f"{count} {outcome}" for outcome, count in counts.items()) or "FAILED: no test ran"))
        total += counts or Counter(failed=1)
    print(f"released-tests: {total['passed']} passed, {total['failed']} failed, {total['skipped']} skipped")
    return 1 if total["failed"] else 0


sys.exit(main())
