"""short.py TIMES ROUNDS: repeats the fastest 60 % of the Rust tests that a file of HSTREAM_TEST_TIMES lists.

Each run has its own process. The tests are each other's load: every round has another seed, order and number of
processes, and in every second one each process has a single core. cargo-nextest's stress mode varies none of these.
"""

from __future__ import annotations

import json
import os
import random
import subprocess
import sys
import tempfile
import textwrap
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

CORES = sorted(os.sched_getaffinity(0))
MAX_PROCESSES_PER_CORE = 8
#: Longer than the tests' own hang timeout.
TIMEOUT_SECONDS = 300


@dataclass(frozen=True)
class Test:
    program: str
    folder: str
    name: str

    def failure(self, cores: list[int]) -> str | None:
        """Runs the test, and returns its output unless it has passed."""
        # This sets the cores of the calling thread, which its child inherits.
        os.sched_setaffinity(0, cores)
        command = ["timeout", str(TIMEOUT_SECONDS), self.program, "--exact", self.name, "--include-ignored"]
        environment = {**os.environ, "CARGO_MANIFEST_DIR": self.folder}
        # Not a pipe: a process that outlives its test would keep it open.
        with tempfile.TemporaryFile() as log:
            status = subprocess.call(
                command, cwd=self.folder, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
            log.seek(0)
            output = log.read().decode(errors="replace")
        return None if status == 0 and " 1 passed;" in output else f"{output}exit status {status}"


def short_tests(times: Path) -> list[Test]:
    listing = ["nextest", "list", "--locked", "--message-format=json"]
    programs = json.loads(subprocess.check_output([".setup/py/bin/cargo-nextest", *listing]))["rust-suites"]
    rows = [line.split("\t") for line in times.read_text(encoding="utf-8").splitlines()]
    ranked = sorted((float(seconds), name) for seconds, suite, name in rows if suite == "rust")
    names = [name.split(" ") for name in dict.fromkeys(name for _, name in ranked)]
    tests = [Test(programs[program]["binary-path"], programs[program]["cwd"], name) for program, name in names]
    return tests[: len(tests) * 3 // 5]


def main(times: str, rounds: str) -> int:
    seed = int(os.environ.get("HSTREAM_TEST_SEED", "1"))
    tests, chance = short_tests(Path(times)), random.Random(seed)
    failures: Counter[Test] = Counter()
    for number in range(1, int(rounds) + 1):
        os.environ["HSTREAM_TEST_SEED"] = os.environ["PROPTEST_RNG_SEED"] = str(seed + number)
        chance.shuffle(tests)
        cores = [[chance.choice(CORES)] if number % 2 else CORES for _ in tests]
        with ThreadPoolExecutor(len(CORES) * chance.randint(1, MAX_PROCESSES_PER_CORE)) as pool:
            for test, output in zip(tests, pool.map(Test.failure, tests, cores)):
                if output is not None:
                    failures[test] += 1
                    if failures[test] == 1:
                        print(f"failed {test.name} with HSTREAM_TEST_SEED={seed + number}")
                        print(textwrap.indent(output, "    "))
        print(f"round {number} is done", flush=True)
    for test, count in failures.most_common():
        print(f"{count} of {rounds} runs failed for {test.name}")
    print(f"short: {len(tests) - len(failures)} passed, {len(failures)} failed")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
