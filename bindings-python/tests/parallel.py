"""Runs each test file in a process of its own, and ends with the line `SUITE: N passed, N failed, N skipped`."""

import argparse
import os
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Tuple

from runner import count_line

#: The tests wait for servers and timers about half of the time.
PROCESSES_PER_CORE = 2


def run_file(python: str, folder: Path, file: Path) -> Tuple[int, int, int]:
    """Returns the numbers of passed, failed and skipped tests. A crash counts as a failure."""
    if not os.path.exists(python):
        print(f"{file}: {python} is missing; run the suite's install.sh", flush=True)
        return 0, 1, 0
    module = ".".join(file.relative_to(folder).with_suffix("").parts)
    # Not a pipe: a process that outlives its test would keep it open.
    with tempfile.TemporaryFile() as log:
        status = subprocess.call([python, str(folder), module], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        log.seek(0)
        output = log.read().decode(errors="replace")
    counts = re.search(r"^\w+: (\d+) passed, (\d+) failed, (\d+) skipped$", output, re.M)
    passed, failed, skipped = map(int, counts.groups()) if counts else (0, 1, 0)
    failed = failed or int(status != 0)
    verdict = f"FAILED with status {status}" if failed else "ok" if passed else "skipped"
    details = "".join(f"    {line}\n" for line in output.splitlines() if failed or line.startswith("skipped: "))
    print(f"{python} {folder} {module} ... {verdict}\n{details}", end="", flush=True)
    return passed, failed, skipped


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("suite")
    parser.add_argument("folder", type=Path, help="the folder with the suite's __main__.py")
    parser.add_argument("runs", nargs="+", metavar="PYTHON FILE", help="interpreters, each followed by its files")
    parser.add_argument("--skipped", metavar="REASON", help="counts a run that is impossible on this machine")
    arguments = parser.parse_args()

    runs, python = [], sys.executable
    for path in arguments.runs:
        if path.endswith(".py"):
            runs.append((python, arguments.folder, Path(path)))
        else:
            python = path
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    with ThreadPoolExecutor(PROCESSES_PER_CORE * cores) as pool:
        passed, failed, skipped = map(sum, zip(*pool.map(lambda run: run_file(*run), runs)))
    if arguments.skipped:
        print("skipped:", arguments.skipped)
        skipped += 1
    print(count_line(arguments.suite, passed, failed, skipped))
    return 1 if failed or not passed else 0


if __name__ == "__main__":
    sys.exit(main())
