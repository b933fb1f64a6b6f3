"""The commands that run each suite of a release."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from checkout import ERLANG_LIBRARIES, PYTHON, Checkout
from crates import Crates

REPORTERS = Path(__file__).resolve().with_name("reporters")
MAX_PROCESS_SECONDS = 900

Command = list[str | Path]
#: `passed`, `failed` or `skipped`, by the name of the test.
Outcomes = dict[str, str]


def _reported(output: str) -> Outcomes | None:
    """Reads the lines of the programs in reporters/. If two tests have one name, a failure prevails."""
    found = re.findall(r"^outcome\t(\w+)\t(.*)", output, re.MULTILINE)
    found.sort(key=lambda pair: pair[0] == "failed")
    return {test: outcome for outcome, test in found} if "\nall outcomes are reported\n" in output else None


@dataclass(frozen=True)
class Group:
    """Tests that run in one process."""

    checkout: Checkout
    name: str
    folder: Path
    #: Returns the commands that run at least the given tests, or all tests for an empty list.
    commands: Callable[[list[str]], list[Command]]
    #: Returns `None` for incomplete output. Without it, the group is one test, and the exit status decides.
    parse: Callable[[str], Outcomes | None] | None = _reported

    def run(self, tests: list[str]) -> tuple[Outcomes, Path]:
        """Also returns the file with the output. A crash or a timeout is a failed test with the group's name."""
        outcomes: Outcomes = {}
        log = self.checkout.logs / f"{self.name}.log"
        for command in self.commands(tests):
            # Not a pipe: a process that outlives its test would keep it open.
            with log.open("ab") as file:
                start = file.tell()
                status = subprocess.call(
                    ["timeout", "--kill-after=10", str(MAX_PROCESS_SECONDS), *command],
                    cwd=self.folder,
                    env=self.checkout.environment,
                    stdin=subprocess.DEVNULL,
                    stdout=file,
                    stderr=file,
                )
            if self.parse is None:
                return {self.name: "failed" if status else "passed"}, log
            found = self.parse(log.read_bytes()[start:].decode(errors="replace"))
            outcomes.update(found or {})
            if found is None or (status and "failed" not in found.values()):
                outcomes[self.name] = "failed"
        return outcomes, log


def python(checkout: Checkout) -> Iterator[Group]:
    folder = checkout.folder / "bindings-python/tests"

    def commands(module: str, tests: list[str]) -> list[Command]:
        return [[PYTHON, REPORTERS / "python.py", folder, module, *tests]]

    for file in sorted(folder.glob("test_*.py")):
        yield Group(checkout, file.stem, checkout.folder, partial(commands, file.stem))


def node(checkout: Checkout) -> Iterator[Group]:
    folder = checkout.folder / "bindings-node"
    run = ["node", "--test", f"--test-reporter={REPORTERS / 'node.mjs'}"]
    for file in sorted(folder.glob("test/*.test.mjs")):
        yield Group(checkout, file.name, folder, lambda _, file=file: [[*run, file]])
    yield Group(checkout, "usage.ts", folder, lambda _: [["node_modules/.bin/tsc", "-p", "test"]], None)


def erlang(checkout: Checkout) -> Iterator[Group]:
    folder = checkout.folder / "bindings-erlang"
    files = sorted(folder.glob("hstreamdb_erl/test/*.erl"))
    include = checkout.folder / ERLANG_LIBRARIES / "hstreamdb_erl/include"
    if not (checkout.programs / "released_tests.beam").exists():
        command = ["erlc", "+debug_info", "-W0", "-I", include, "-o", checkout.programs]
        subprocess.run([*command, *files, REPORTERS / "released_tests.erl"], env=checkout.environment, check=True)
    run = ["erl", "-noinput", "-pa", checkout.programs, "-run", "released_tests", "main"]
    for module in (file.stem for file in files if file.stem.endswith(("_tests", "_SUITE"))):
        yield Group(checkout, module, folder, lambda _, module=module: [[*run, module]])


def rust(checkout: Checkout) -> Iterator[Group]:
    program = Crates(checkout).tests("core-client", "tests/main.rs")

    def listed(*flags: str) -> set[str]:
        return set(re.findall(r"(.*): test\n", subprocess.check_output([program, "--list", *flags], text=True)))

    folder = checkout.folder / "core-client"
    for test in sorted(listed() - listed("--ignored")):
        yield Group(checkout, test, folder, lambda _, test=test: [[program, "--exact", test]], None)


def conformance(checkout: Checkout) -> Iterator[Group]:
    crates = Crates(checkout)
    runner, *_ = [crates.program("tests/conformance", f"conformance{suffix}") for suffix in ("", "-raw", "-rust")]

    def commands(language: str, tests: list[str]) -> list[Command]:
        names = [test.partition(": ")[2] for test in tests] or [""]
        return [[runner, "--jobs=4", "--languages", language, "--only", name] for name in names]

    # A name can contain the colon that also precedes the cause of a failure.
    files = (checkout.folder / "tests/conformance/scenarios").glob("*.json")
    scenarios = sorted((json.loads(file.read_text("utf-8"))["name"] for file in files), key=len, reverse=True)
    known = "|".join(map(re.escape, scenarios))

    def parse(output: str) -> Outcomes | None:
        found = re.findall(rf"^(FAIL|ok) +(\w+: (?:{known}|.*?))(?: \(|: |$)", output, re.MULTILINE)
        outcomes = {test: "passed" if word == "ok" else "failed" for word, test in sorted(found, reverse=True)}
        return outcomes if re.search(r"^conformance: \d+ passed", output, re.MULTILINE) else None

    for language in "raw", "rust", "python", "node", "erlang":
        yield Group(checkout, language, checkout.folder, partial(commands, language), parse)


SUITES = {suite.__name__: suite for suite in (python, node, erlang, rust, conformance)}
