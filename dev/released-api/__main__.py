"""Compares folders of rustdoc JSON: released-api CURRENT RELEASE=FOLDER...

The last release is the newest. dev/released-api.sh generates the folders and runs this program.
"""

from __future__ import annotations

import gc
import sys
from pathlib import Path

import allow_list
from additions import find_additions
from compare import find_breaks
from workspace import Workspace


def main(current: str, *released: str) -> int:
    # Otherwise most of the time goes into scanning the parsed JSON, which contains no garbage.
    gc.disable()
    new = Workspace(Path(current))
    entries = allow_list.parse(Path(__file__).with_name("allowed.txt").read_text(encoding="utf-8"))
    folders = dict(argument.split("=", 1) for argument in released)
    checked: set[tuple[str, str]] = set()
    failed: set[tuple[str, str]] = set()
    for release in dict.fromkeys([*folders, *(entry.release for entry in entries)]):
        details: dict[str, str] = {}
        if release in folders:
            old = Workspace(Path(folders[release]))
            checked |= {(release, crate) for crate in old.crates}
            additions = find_additions(old, new) if release == list(folders)[-1] else []
            details = {str(found): found.detail for found in find_breaks(old, new) + additions}
        breaks, unused = allow_list.check(list(details), [entry for entry in entries if entry.release == release])
        for line in breaks:
            print(f"{release} {line}" + (f"\n    {details[line]}" if details[line] else ""))
            failed.add((release, line.split(":")[0]))
        for entry in unused:
            print(f"{release} {entry.pattern}\n    this entry of allowed.txt matches nothing; remove it")
            failed.add((release, entry.crate))
    print(f"released-api: {len(checked - failed)} passed, {len(failed)} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
