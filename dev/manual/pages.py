"""Parses a page into code blocks, each with the paragraph before it."""

from __future__ import annotations

import re
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Iterator

_FENCE = re.compile(r"^( *)```(\S*)$")
_IN_TEXT = re.compile(r"`(make [a-z-]+|dev/\S+\.(?:sh|py)(?: [^`]+)?)`")


@dataclass(frozen=True)
class Block:
    """A block between fences. ``lead`` is the paragraph before it, or empty after a heading or another block."""

    page: str
    line: int
    language: str
    text: str
    lead: str

    @property
    def place(self) -> str:
        return f"{self.page}:{self.line}"

    @property
    def file(self) -> str | None:
        """The file name from a lead such as "Save this program as `orders.py`"."""
        named = re.search(r"\b[Ss]ave\b[^.:]*? as `([^`]+)`", self.lead)
        return named[1] if named else None

    @property
    def command(self) -> str | None:
        """The command from a lead such as "… and run `env/bin/python orders.py`"."""
        named = re.search(r"\brun `([^`]+)`", self.lead)
        return named[1] if named and self.file else None

    @property
    def folder(self) -> str | None:
        """The working folder that the lead names: "in" or "outside" the checkout, or none."""
        named = re.search(r"\b(in|outside) the checkout\b", self.lead, re.IGNORECASE)
        return None if named is None else "checkout" if named[1].lower() == "in" else "outside"


def blocks(root: Path, page: str) -> Iterator[Block]:
    """The blocks of a page, in order."""
    lead, ended = "", True
    inside: tuple[int, str, int, list[str]] | None = None
    for number, line in enumerate((root / page).read_text(encoding="utf-8").splitlines(), 1):
        fence = _FENCE.match(line)
        if inside is not None:
            start, language, indent, text = inside
            if fence:
                yield Block(page, start, language, "\n".join(text) + "\n", lead)
                inside, lead = None, ""
            else:
                text.append(line[indent:])
        elif fence:
            inside = (number, fence[2], len(fence[1]), [])
        elif line.startswith("#"):
            lead = ""
        elif line.strip():
            lead = line.strip() if ended else f"{lead} {line.strip()}"
        ended = not line.strip() or fence is not None


def commands_in_text(root: Path, page: str) -> Iterator[tuple[int, str]]:
    """Commands outside blocks, each with its line."""
    inside = False
    for number, line in enumerate((root / page).read_text(encoding="utf-8").splitlines(), 1):
        inside ^= _FENCE.match(line) is not None
        if not inside:
            yield from ((number, command) for command in _IN_TEXT.findall(line))


def commands(text: str) -> Iterator[str]:
    """The commands of a shell script, each with all of its lines, without comments."""
    lines: list[str] = []
    for line in text.splitlines():
        if not lines and (not line.strip() or line.lstrip().startswith("#")):
            continue
        lines.append(line)
        command = "\n".join(lines)
        # A command is complete when the shell can parse it. The shell also accepts a trailing backslash.
        if (
            not line.endswith("\\")
            and subprocess.run(["bash", "-n"], input=command, text=True, capture_output=True).returncode == 0
        ):
            yield command
            lines = []
    if lines:
        raise ValueError("the shell cannot read: " + "\n".join(lines))
