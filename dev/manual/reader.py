"""Runs the instructions of a page from top to bottom."""

from __future__ import annotations

import os
import shutil
import time
from pathlib import Path

from clone import CLONE, ROOT, SCRATCH, environment
from left_out import LEFT_OUT
from pages import blocks, commands, commands_in_text
from terminal import Terminal

#: Long enough for a command that compiles everything.
_WITHIN_SECONDS = 40 * 60


class Reader:
    """Reads one page after another. ``passed`` and ``failed`` count blocks and commands."""

    def __init__(self) -> None:
        self.passed = 0
        self.failed = 0
        # Commands of all pages, also those that were left out. A page that needs all packages has this in a block.
        self._seen = ["make dist"]
        self._start("")

    def _start(self, page: str) -> None:
        self._page = page
        self._terminals: list[Terminal] = []
        self._folders = 0
        self._port: int | None = None
        self._environment = environment()

    def read(self, page: str) -> None:
        self._start(page)
        self._go("outside")
        if "rebar3" in (CLONE / page).read_text(encoding="utf-8"):
            self._environment["PATH"] += f":{_folder_of_rebar3()}"
        try:
            for block in blocks(CLONE, page):
                self._go(block.folder)
                if block.file is not None:
                    file = self._folder / block.file
                    file.parent.mkdir(parents=True, exist_ok=True)
                    file.write_text(self._typed(block.text), encoding="utf-8")
                    if block.command is not None:
                        self._run(block.line, [block.command])
                elif block.language == "sh":
                    self._run(block.line, list(commands(block.text)))
            for line, command in commands_in_text(CLONE, page):
                if not any(command in seen for seen in self._seen):
                    self._go("checkout")
                    self._run(line, [command])
        finally:
            for terminal in self._terminals:
                terminal.close()

    def count(self, title: str, wrong: str | None) -> None:
        """Counts a check. It has failed if ``wrong`` holds a message."""
        if wrong is None:
            self.passed += 1
            print(f"{title}: ok", flush=True)
        else:
            self.failed += 1
            print(f"{title}: failed, {wrong}", flush=True)

    def _go(self, where: str | None) -> None:
        if where == "checkout":
            self._folder = CLONE
        elif where == "outside":
            self._folders += 1
            self._folder = SCRATCH / "outside" / f"{self._page.replace('/', '-')}-{self._folders}"
            shutil.rmtree(self._folder, ignore_errors=True)
            self._folder.mkdir(parents=True)

    def _run(self, line: int, wanted: list[str]) -> None:
        self._seen += wanted
        chosen = []
        for command in wanted:
            reason = next((reason for begin, reason in LEFT_OUT.items() if command.startswith(begin)), None)
            if reason is None:
                chosen.append(self._typed(command))
            else:
                print(f"{self._page}:{line}: left out, {reason}: {command}", flush=True)
        if not chosen:
            return
        title = f"{self._page}:{line}: {chosen[-1].splitlines()[0].split('  #')[0].rstrip()}"
        if any("publish" in command for command in chosen):
            chosen.insert(0, f". {ROOT}/dev/manual/publishing.sh")
        terminal = Terminal(SCRATCH, self._folder, self._environment)
        self._terminals.append(terminal)
        began = time.monotonic()
        wrong = terminal.run(chosen, within=_WITHIN_SECONDS)
        took = time.monotonic() - began
        if wrong is not None:
            print(terminal.output)
        self.count(f"{title} ({took:.0f} s)", wrong)
        if "HSTREAM_TEST_TIMES" in os.environ:
            with open(os.environ["HSTREAM_TEST_TIMES"], "a", encoding="utf-8") as times:
                times.write(f"{took:.3f}\tmanual\t{title}\n")
        self._folder = terminal.folder
        self._port = terminal.port or self._port

    def _typed(self, text: str) -> str:
        """Substitutes the local repository URL and the server's actual port."""
        # pip refuses an address without a host.
        text = text.replace("@ git+https://…/hstreamdb.git", f"@ git+file://localhost{CLONE}")
        text = text.replace("https://…/hstreamdb.git", f"file://{CLONE}")
        return text.replace("6570", str(self._port)) if self._port else text


def _folder_of_rebar3() -> Path:
    """A folder for the ``PATH`` of pages that say that rebar3 is needed."""
    folder = SCRATCH / "tools"
    folder.mkdir(exist_ok=True)
    if not (folder / "rebar3").exists():
        found = shutil.which("rebar3", path=f"{ROOT}/.setup/bin:{os.environ['PATH']}")
        (folder / "rebar3").symlink_to(found or "/there/is/no/rebar3")
    return folder
