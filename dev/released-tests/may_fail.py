"""Reads may-fail/RELEASE.txt, the tests of a release that may fail with this tree.

A line `KIND: EXPLANATION` is followed by one indented line `SUITE TEST` for each test that it covers.
"""

from __future__ import annotations

import sys
from pathlib import Path

KINDS = ("wrong result", "hole in the rights", "private detail")
#: A later release has changed the behaviour, and its programs depend on that.
RELEASED_CHANGE = "released change"


class MayFail:
    def __init__(self, release: str, is_newest: bool) -> None:
        path = Path(__file__).with_name("may-fail") / f"{release}.txt"
        kinds = KINDS if is_newest else (*KINDS, RELEASED_CHANGE)
        self._kinds: dict[str, str] = {}
        kind = ""
        for number, line in enumerate(path.read_text("utf-8").splitlines() if path.exists() else [], 1):
            if line.startswith(" ") and kind:
                self._kinds[line.strip()] = kind
            elif line and not line.startswith("#"):
                kind, _, explanation = line.partition(": ")
                if kind not in kinds or not explanation:
                    sys.exit(f"{path}:{number}: expected `KIND: EXPLANATION`; the kinds are: {', '.join(kinds)}")

    def reason(self, suite: str, test: str) -> str | None:
        return self._kinds.get(f"{suite} {test}")
