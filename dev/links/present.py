"""Checks that the written reference describes only the present release."""

from __future__ import annotations

import re
from typing import Iterator, Mapping

#: Code, and links with their text.
_EXEMPT = re.compile(r"^ *```.*?^ *```|\[[^\[\]]*\]\([^)\s]*\)|`[^`\n]*`", re.DOTALL | re.MULTILINE)
#: After a number, these show that it is an amount.
_UNIT = r"\s(?:m?s|seconds|%|[KMGT]i?B|times)(?!\w)"


def faults(files: Mapping[str, str]) -> Iterator[str]:
    """The releases are those with an upgrade page. `.gitattributes` names the generated pages."""
    releases = re.findall(r"^docs/compatibility/releases/(\d+\.\d+)", "\n".join(files), re.MULTILINE)
    release = rf"(?<![\w./-])(?:{'|'.join(map(re.escape, releases))})(?:\.\d+)?(?!\w|{_UNIT})"
    generated = re.findall(r"^(\S+) linguist-generated$", files[".gitattributes"], re.MULTILINE)
    for name, text in files.items():
        if not name.startswith("docs/reference/") or name in generated:
            continue
        prose = _EXEMPT.sub(lambda exempt: "#" + "\n" * exempt[0].count("\n"), text)
        for found in re.finditer(release, prose):
            line = prose.count("\n", 0, found.start()) + 1
            yield f'{name}:{line}: move the remark with "{found[0]}" to docs/compatibility, and link to it'
