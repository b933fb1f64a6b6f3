"""Checks what any file of the repository says about pages, decisions and releases, and the site's navigation."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from typing import Iterator

import present
import release_names
import summary
from mentions import fault, mentions

ROOT = Path(__file__).resolve().parents[2]

#: Pages that a build writes, and pages of other projects.
ELSEWHERE = ("CONTENTS.md", "index.md", "doc/http-grpc-status-mapping.md")
#: Tests with invented pages.
INVENTED = {"dev/links/test_links.py", "tests/guides/test_runner.py"}


def read_files() -> dict[str, str]:
    """Tracked and new files. A binary file has no text."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout.split("\0")
    contents = {name: (ROOT / name).read_bytes() for name in names if (ROOT / name).is_file()}
    return {name: "" if b"\0" in data else data.decode(errors="replace") for name, data in contents.items()}


def faults(files: dict[str, str]) -> Iterator[str]:
    for name, text in files.items():
        if name in INVENTED or not any(word in text.lower() for word in ("decision", ".md", "docs")):
            continue
        for mention in mentions(text, is_markdown=name.endswith(".md")):
            message = None if mention.path.endswith(ELSEWHERE) else fault(mention, name, files)
            if message:
                yield f"{name}:{mention.line}: {message}"
    pages = [name.partition("/")[2] for name in files if name.startswith("docs/") and name.endswith(".md")]
    yield from (f"docs/SUMMARY.md: {message}" for message in summary.faults(files["docs/SUMMARY.md"], pages))
    yield from release_names.faults(files, release_names.released_commits(files["dev/releases.sh"]))
    yield from present.faults(files)


if __name__ == "__main__":
    sys.exit("\n".join(dict.fromkeys(faults(read_files()))) or None)
