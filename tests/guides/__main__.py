"""Runs the code in the guides and the examples of the reference. README.md has the conventions."""

from __future__ import annotations

import argparse
import os
import signal
import sys
import textwrap
import time
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory

import rust
from guide import LANGUAGES, parse
from process import interrupted
from run import Failure, Run
from server import ROOT
from workspace import link_node_modules

_PAGES = ["README.md", "docs/guides", "docs/reference"]
#: Runs mostly wait for their programs and servers.
_AT_ONCE = 2 * len(os.sched_getaffinity(0))


def follow(run: Run, scratch: Path, compiling: Future[dict[str, rust.Compiled]]) -> bool:
    if interrupted.is_set():
        return False
    began = time.monotonic()
    try:
        compiled = compiling.result() if run.language == "rust" else {}
        began = time.monotonic()
        run.follow(scratch, compiled)
    except Exception as error:
        message = str(error) if isinstance(error, Failure) else repr(error)
        print(f"failed {run.guide.page}:{run.line} {run.language}\n{textwrap.indent(message, '    ')}\n", end="")
        return False
    took = time.monotonic() - began
    print(f"ok {run.guide.page} {run.language} ({took:.1f} s)\n", end="")
    if "HSTREAM_TEST_TIMES" in os.environ:
        with open(os.environ["HSTREAM_TEST_TIMES"], "a", encoding="utf-8") as times:
            times.write(f"{took:.3f}\tguides\t{run.guide.page} {run.language}\n")
    return True


def follow_all(runs: list[Run], scratch: Path) -> list[bool]:
    """The Rust programs run last, and are compiled while the others run."""
    link_node_modules(scratch)
    runs = sorted(runs, key=lambda run: run.language == "rust")
    sources = {name: source for run in runs if run.language == "rust" for name, source in run.sources().items()}
    with ThreadPoolExecutor(_AT_ONCE) as pool:
        compiling = pool.submit(rust.compile_all, sources, scratch)
        return list(pool.map(lambda run: follow(run, scratch, compiling), runs))


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/guides/test.sh", description=__doc__)
    parser.add_argument("pages", nargs="*", default=_PAGES, help="pages or folders, from the repository's root")
    parser.add_argument("--language", action="append", choices=[*LANGUAGES, "sh"], help="`sh`: pages without programs")
    parser.add_argument("--one-language", action="store_true", help="the languages take turns from page to page")
    parser.add_argument("--keep", type=Path, metavar="FOLDER", help="a new folder that keeps the programs and data")
    arguments = parser.parse_args()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: interrupted.set())

    paths = [Path(page) for page in arguments.pages]
    pages = [page for path in paths for page in (sorted(path.rglob("*.md")) if path.is_dir() else [path])]
    guides = [parse(ROOT, str(page)) for page in pages]
    faults = [f"failed {guide.page}:{line}\n    {fault}" for guide in guides for line, fault in guide.faults]
    for fault in faults:
        print(fault)
    guides = [guide for guide in guides if guide.steps and not guide.faults]
    if arguments.one_language:
        guides = [guide for guide in guides if "PyPI" not in guide.needs]
    runs = []
    for turn, guide in enumerate(guides, int(os.environ.get("HSTREAM_TEST_SEED", "1"))):
        languages = list(guide.languages) or ["sh"]
        chosen = [languages[turn % len(languages)]] if arguments.one_language else languages
        runs += [Run(guide, language) for language in chosen]
    runs = [run for run in runs if run.language in (arguments.language or [run.language])]
    with TemporaryDirectory(prefix="hstream-guides-") as temporary:
        if arguments.keep:
            arguments.keep.mkdir(parents=True)
        results = follow_all(runs, (arguments.keep or Path(temporary)).resolve())
    failed = len(faults) + results.count(False)
    print(f"guides: {results.count(True)} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
