"""Checks the width of Rust comments, which rustfmt ignores. Tables, code blocks and single words may be wider."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path
from typing import Iterator

MAX_COLUMNS = 120
COMMENT = re.compile(r"\s*//[/!]? ?(.*)")
GENERATED = ["proto/src/generated", "bindings-python/src/classes.rs", "bindings-python/src/client/calls.rs"]


def wide_lines(source: str) -> Iterator[int]:
    is_code = False
    for number, line in enumerate(source.split("\n"), 1):
        comment = COMMENT.match(line)
        text = comment[1].strip() if comment else ""
        is_code = bool(comment) and is_code != text.startswith("```")
        if len(line) > MAX_COLUMNS and " " in text and not is_code and not text.startswith("|"):
            yield number


def sources() -> list[Path]:
    command = ["git", "ls-files", "-z", "*.rs", *(f":!{path}" for path in GENERATED)]
    return [Path(name) for name in subprocess.check_output(command, text=True).split("\0")[:-1]]


def main() -> int:
    found = [(path, number) for path in sources() for number in wide_lines(path.read_text(encoding="utf-8"))]
    for path, number in found:
        print(f"{path}:{number}: this comment is wider than {MAX_COLUMNS} columns")
    return int(bool(found))


if __name__ == "__main__":
    sys.exit(main())
