"""Runs the quick start and the histories. HSTREAM_TEST_ALL adds MySQL, a cluster, and sources without a purpose."""

from __future__ import annotations

import os
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Callable

import histories
import idle_mirror
import missing_records
import outage
import quick_start
import waiting_reads


def main() -> int:
    checks: list[Callable[[], None]] = [quick_start.check, waiting_reads.check, missing_records.check]
    checks.append(outage.check)
    checks.append(partial(histories.check, "postgresql", "node", "copy"))
    if os.environ.get("HSTREAM_TEST_ALL"):
        checks.append(partial(histories.check, "postgresql", "cluster", "copy", seed=histories.SEED + 1))
        checks.append(partial(histories.check, "mysql", "node", "copy"))
        checks.extend(partial(histories.check, kind, "node", "snapshot") for kind in ("postgresql", "mysql"))
    # It waits beside the others.
    checks.append(ThreadPoolExecutor(1).submit(idle_mirror.check).result)
    failed = 0
    for check in checks:
        try:
            check()
        except Exception:
            traceback.print_exc()
            failed += 1
    print(f"capture: {len(checks) - failed} passed, {failed} failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
