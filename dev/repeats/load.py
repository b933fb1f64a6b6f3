"""load.py COMMAND...: runs a command while other processes take a changing share of the processors."""

from __future__ import annotations

import multiprocessing
import os
import random
import subprocess
import sys
import time

PROCESSES_PER_CORE = 3
#: The shortest and the longest burst, in seconds.
BURST = (0.002, 4.0)


def burn(parent: int) -> None:
    """Is busy for a third of the time, until its parent has exited."""
    chance = random.Random()
    while os.getppid() == parent:
        seconds = BURST[0] * (BURST[1] / BURST[0]) ** chance.random()
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            pass
        time.sleep(2 * seconds)


def main() -> int:
    for _ in range(PROCESSES_PER_CORE * len(os.sched_getaffinity(0))):
        multiprocessing.get_context("fork").Process(target=burn, args=(os.getpid(),), daemon=True).start()
    return subprocess.call(sys.argv[1:])


if __name__ == "__main__":
    sys.exit(main())
