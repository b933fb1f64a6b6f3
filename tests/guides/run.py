"""Follows one guide in one language, from top to bottom."""

from __future__ import annotations

import re
import time
from contextlib import closing
from pathlib import Path
from typing import Callable

import programs
from expectation import difference, is_table, matches
from guide import Guide, Step
from ports import Ports
from process import DEADLINE_SECONDS, Process, wait_until
from rust import Compiled
from workspace import Workspace

#: The deadline of a step on a page that installs packages.
_INSTALL_SECONDS = 600


class Failure(Exception):
    """A step did not do what the guide says."""


class Run:
    """`language` is `sh` for a guide without programs. `line` is the line of the current step."""

    def __init__(self, guide: Guide, language: str) -> None:
        self.guide = guide
        self.language = language
        self.name = re.sub(r"\W", "_", f"{language}_{guide.page}")
        self.line = 1
        self._ports: Ports | None = None
        self._fragments = programs.fragments(guide, language)
        self._program: Process | None = None
        #: The programs that run until stopped, each with the length of its output that has been checked.
        self._running: dict[Process, int] = {}
        self._compiled: dict[str, Compiled] = {}
        self._workspace: Workspace

    @property
    def ports(self) -> Ports:
        self._ports = self._ports or Ports()
        return self._ports

    def sources(self) -> dict[str, str]:
        found = programs.sources(self.guide, self.language)
        return {f"{self.name}_{line}": self.ports.redirect(source) for line, source in found.items()}

    def follow(self, scratch: Path, compiled: dict[str, Compiled]) -> None:
        self._compiled = compiled
        with closing(self.ports), Workspace(scratch / self.name, self.ports, self.language) as self._workspace:
            if "postgresql" in self.guide.needs:
                self._workspace.start_postgresql()
            if "PyPI" in self.guide.needs:
                self._workspace.allow_pip()
            if "no server" not in self.guide.needs:
                self._workspace.start_server()
            for step in self.guide.steps:
                if step.kind != "program" or self.language in step.blocks:
                    self.line = step.blocks[self.language].line if step.blocks else step.line
                    self._take(step)
            self._stop_running()

    def _take(self, step: Step) -> None:
        if step.kind == "save":
            file = self._workspace.current / step.file
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(self.ports.redirect(step.text), encoding="utf-8")
        elif step.kind == "stop":
            self._stop_running()
        elif step.kind == "output":
            if not self._running:
                raise Failure("no program is running")
            self._await_output(list(self._running)[-1], step)
        elif step in self._fragments:
            self._continue_program(step)
        elif "runs until stopped" in step.marks:
            self._leave_running(self._start(step), step, 0)
        else:
            self._complete(step)

    def _start(self, step: Step) -> Process:
        text, terminal = self.ports.redirect(step.text), is_table(step.expected)
        if step.kind == "sh":
            return self._workspace.start_shell(text, terminal=terminal)
        if step.kind == "sql":
            return self._workspace.start(["hstream", "sql", f"--execute={text}"], terminal=terminal)
        name = f"{self.name}_{step.line}"
        if self.language != "rust":
            command = programs.command(self.language, self.sources()[name], self._workspace.folder)
        elif self._compiled[name].errors:
            raise Failure(self._compiled[name].errors)
        else:
            command = self._compiled[name].command
        return self._workspace.start(command, is_program=True)

    def _complete(self, step: Step) -> None:
        """Runs a step to its end. A step marked `eventually` is repeated until it passes."""
        deadline = time.monotonic() + DEADLINE_SECONDS / 2
        while True:
            process = self._start(step)
            try:
                self._await_exit(process, fails="fails" in step.marks)
                self._compare(step, process, process.output)
                break
            except Failure:
                if "eventually" not in step.marks or time.monotonic() > deadline:
                    raise
                process.stop()
                time.sleep(0.2)
        if step.kind == "sh":
            self._workspace.keep_variables()

    def _continue_program(self, step: Step) -> None:
        """Lets the program that holds the page's blocks run one more block."""
        index = self._fragments.index(step)
        process = self._program = self._program or self._start(step)
        checked = len(process.output) if index else 0
        if index:
            process.send_line()
        if "runs until stopped" in step.marks:
            self._leave_running(process, step, checked)
            return
        if "fails" in step.marks:
            self._await_exit(process, fails=True)
        else:
            self._await(process, lambda: process.output.count(programs.PAUSED) > index, "the end of the block")
        # Handlers may print while the program pauses. That output counts for the next block.
        self._compare(step, process, process.output.split(programs.PAUSED)[index])
        if step is self._fragments[-1] and "fails" not in step.marks:
            process.send_line()
            self._await_exit(process, fails=False)

    def _leave_running(self, process: Process, step: Step, checked: int) -> None:
        self._running[process] = checked
        if step.expected is not None:
            self._await_output(process, step)
        elif step.kind == "sh" and "hstream-server" in step.text:
            self._await(process, lambda: "Server is started" in process.output, "the server's start")

    def _await_output(self, process: Process, step: Step) -> None:
        expected = step.expected or ""

        def unchecked() -> str:
            return self.ports.restore(process.output[self._running[process] :].replace(programs.PAUSED, ""))

        try:
            self._await(process, lambda: matches(expected, unchecked(), more_may_follow=True), "the expected output")
        except Failure as failure:
            raise Failure(f"{failure}\n{difference(expected, unchecked())}") from None
        self._running[process] = len(process.output)

    def _stop_running(self) -> None:
        for process in reversed(self._running):
            if process.status:
                raise self._failure(process, f"a program that should still run has exit status {process.status}")
            if process is self._program:
                # A program that handles the signal must not wait at the pause after its last block.
                process.send_line()
            process.stop()
        self._running.clear()

    def _await(self, process: Process, condition: Callable[[], bool], what: str) -> None:
        seconds = _INSTALL_SECONDS if "PyPI" in self.guide.needs else DEADLINE_SECONDS
        in_time = wait_until(lambda: condition() or process.status is not None, seconds)
        if not condition():
            reason = f"exit status {process.status} before" if in_time else f"waited {seconds} s for"
            raise self._failure(process, f"{reason} {what}")

    def _await_exit(self, process: Process, *, fails: bool) -> None:
        self._await(process, lambda: process.status is not None, "the exit")
        if bool(process.status) != fails:
            raise self._failure(process, f"exit status {process.status}")

    def _compare(self, step: Step, process: Process, output: str) -> None:
        output = self.ports.restore(output)
        if step.expected is not None and not matches(step.expected, output):
            raise Failure(f"the output differs\n{difference(step.expected, output)}\n{process.errors}")

    def _failure(self, process: Process, reason: str) -> Failure:
        output = process.output.replace(programs.PAUSED, "") + process.errors + self._workspace.failed_command()
        return Failure("\n".join([reason, *self.ports.restore(output).splitlines()[-60:]]))
