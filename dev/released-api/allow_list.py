"""Reads allowed.txt, the list of accepted breaks."""

from __future__ import annotations

import re
from typing import NamedTuple


class Entry(NamedTuple):
    release: str
    pattern: str

    @property
    def crate(self) -> str:
        return self.pattern.split(":")[0]

    def matches(self, line: str) -> bool:
        return re.fullmatch(re.escape(self.pattern).replace(r"\*", ".*"), line) is not None


def parse(text: str) -> list[Entry]:
    entries: list[Entry] = []
    for paragraph in text.strip().split("\n\n"):
        for line in paragraph.splitlines():
            if line.startswith("#"):
                continue
            if not paragraph.startswith("#"):
                raise ValueError(f"the allow-list gives no reason for: {line}")
            releases, pattern = line.split(maxsplit=1)
            entries += [Entry(release, pattern) for release in releases.split(",")]
    return entries


def check(breaks: list[str], entries: list[Entry]) -> tuple[list[str], list[Entry]]:
    """Returns the breaks that no entry allows, and the entries that match no break."""
    return (
        [line for line in breaks if not any(entry.matches(line) for entry in entries)],
        [entry for entry in entries if not any(entry.matches(line) for line in breaks)],
    )
