"""Checks that the user manual has the commits of releases only in the table of their names."""

from __future__ import annotations

import re
from typing import Iterator, Mapping

#: The page with the table. It is the first one that has the column "Commit".
NAMES_PAGE = "docs/compatibility/README.md"
#: Pages for contributors, who need the commits to find a release's source.
NOT_MANUAL = ("docs/development/", "dev/", "tests/", "ARCHITECTURE.md", "CHANGELOG.md")


def released_commits(script: str) -> list[str]:
    """Reads the list in `dev/releases.sh`."""
    (commits,) = re.findall(r"^releases=\(([^)]+)\)", script, re.MULTILINE)
    return str(commits).split()


def without_table(text: str) -> str:
    """Empties the lines of the table of names."""
    return re.sub(r"(?m)^.*\| Commit \|.*(\n\|.*)*", lambda table: "\n" * table[0].count("\n"), text, count=1)


def faults(files: Mapping[str, str], commits: list[str]) -> Iterator[str]:
    """A commit is recognised by its first seven digits."""
    pattern = re.compile(rf"\b(?:{'|'.join(commit[:7] for commit in commits)})[0-9a-f]*")
    for name, text in files.items():
        if not name.endswith(".md") or name.startswith(NOT_MANUAL):
            continue
        lines = (without_table(text) if name == NAMES_PAGE else text).split("\n")
        for number, line in enumerate(lines, start=1):
            for commit in pattern.findall(line):
                yield f"{name}:{number}: replace the commit {commit} with the release's name from {NAMES_PAGE}"
