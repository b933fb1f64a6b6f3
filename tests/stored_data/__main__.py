"""Opens the stored data of every release with this tree's server, and continues its work. README.md has the details."""

from __future__ import annotations

import argparse
import json
import os
import sys
import tarfile
import textwrap
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import upgrades
from node import RELEASES, is_at_least, nats, node, transfer
from server import BINARY, Row
from session import Session, eventually

_FIXTURES = Path(__file__).with_name("fixtures")
_LOG_TAIL_CHARACTERS = 3000


@dataclass(frozen=True)
class Form:
    """A way in which the data of a release reaches this one."""

    name: str
    #: The first release whose fixture has it.
    first: str
    #: The smallest selection that has it: `test`, `system` or `all`.
    selection: str


_FORMS = [
    Form("directory", "0.1", "test"),
    Form("directory-backup", "0.6-joins", "all"),
    Form("nats", "0.1", "system"),
    Form("postgresql", "0.7", "system"),
    Form("restored-directory", "0.6-joins", "all"),
    Form("moved-to-nats", "0.1", "all"),
    Form("imported-nats-files", "0.6-joins", "all"),
]


def prepare(form: str, folder: Path, stack: ExitStack) -> list[str]:
    """Returns the server's flags for the store."""
    if form in ("directory", "postgresql"):
        return ["--data-dir", "directory"]
    if form == "restored-directory":
        return ["--data-dir", form]
    if form == "imported-nats-files":
        return stack.enter_context(nats(folder, form))
    if (folder / "nats-files").exists() and form == "nats":
        return stack.enter_context(nats(folder, "nats-files"))
    backup = "nats-backup" if form == "nats" else "directory-backup"
    if not (folder / backup).exists():
        transfer(BINARY, folder, "backup", backup, ["--data-dir", "directory"])
    store = ["--data-dir", "new"] if form == "directory-backup" else stack.enter_context(nats(folder, "new"))
    transfer(BINARY, folder, "restore", backup, store)
    return store


def follow(session: Session, step: Row, expected: Any) -> None:
    call = step.get("ask") or step["do"]
    if "ask" in step:
        answer = eventually(lambda: session.call(*call), lambda found: found == expected)
    else:
        answer = session.call(*call)
    assert answer == expected, f"{step['topic']}: {call}\ngives {json.dumps(answer)}\nand not {json.dumps(expected)}"


def continue_work(session: Session, release: str, form: str, folder: Path) -> None:
    if form == "postgresql":
        upgrades.resume_capture(session, folder)
        return
    steps = [json.loads(line) for line in (_FIXTURES / release / "steps.jsonl").read_text().splitlines()]
    assert steps
    for step in steps:
        recorded = step.get("nats_answer", step["answer"]) if form == "nats" else step["answer"]
        follow(session, step, step.get("changed_answer", recorded))
    for releases, upgrade in upgrades.UPGRADES:
        if release in releases:
            upgrade(session)


def check(release: str, form: str) -> bool:
    began = time.monotonic()
    server = None
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory(prefix="hstream-stored-")))
        try:
            with tarfile.open(_FIXTURES / release / "data.tar.xz") as files:
                # Before Python 3.11.4 there are no filters, and later versions warn without one.
                files.extraction_filter = getattr(tarfile, "tar_filter", None)
                files.extractall(folder)
            exports = "nats-exports" if form == "nats" else "directory-exports"
            server = stack.enter_context(node(BINARY, release, folder, prepare(form, folder, stack), exports))
            with closing(Session(server, folder, exports)) as session:
                continue_work(session, release, form, folder)
        except Exception:
            details = traceback.format_exc() + (server.log[-_LOG_TAIL_CHARACTERS:] if server else "")
            print(f"failed {release} {form}\n{textwrap.indent(details, '    ')}\n", end="")
            return False
    took = time.monotonic() - began
    print(f"ok {release} {form} ({took:.1f} s)\n", end="")
    if "HSTREAM_TEST_TIMES" in os.environ:
        with open(os.environ["HSTREAM_TEST_TIMES"], "a", encoding="utf-8") as times:
            times.write(f"{took:.3f}\tstored-data\t{release} {form}\n")
    return True


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/stored_data/test.sh", description=__doc__)
    parser.add_argument("selection", nargs="?", choices=["test", "system", "all"], default="test")
    parser.add_argument("--release", action="append", choices=RELEASES)
    parser.add_argument(
        "--form", action="append", choices=[form.name for form in _FORMS], help="replaces the selection"
    )
    arguments = parser.parse_args()
    names = arguments.form or [form.name for form in _FORMS if arguments.selection in (form.selection, "all")]
    forms = [form for form in _FORMS if form.name in names]
    # The later releases take longest, so they start first.
    releases = reversed(arguments.release or RELEASES)
    runs = [(release, form.name) for release in releases for form in forms if is_at_least(release, form.first)]
    with ThreadPoolExecutor(2 * (os.cpu_count() or 1)) as pool:
        results = list(pool.map(lambda run: check(*run), runs))
    print(f"stored-data: {results.count(True)} passed, {results.count(False)} failed")
    return 0 if results and all(results) else 1


sys.exit(main())
