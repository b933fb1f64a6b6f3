#!/usr/bin/env python3
"""Checks or sets the version in every file that repeats the workspace version from Cargo.toml.

version.py          lists the lines that have another version, and exits with 1 if there are any
version.py show     prints the version
version.py X.Y.Z    writes a version everywhere
"""

import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SOURCE = "Cargo.toml"
WORKSPACE = r'^\[workspace\.package\]\nversion = "([^"]+)"'
# File patterns (for `git ls-files`) and the expression that finds the version. A file without a match is an error.
LOCATIONS = [
    (SOURCE, WORKSPACE),
    (SOURCE, r'^[\w-]+ = \{ path = "[^"]+", version = "=([^"]+)"'),
    ("package.json", r'^  "version": "([^"]+)"'),
    ("bindings-node/package.json", r'^  "version": "([^"]+)"'),
    # The first two are the package's own.
    ("bindings-node/package-lock.json", r'"name": "hstreamdb",\n +"version": "([^"]+)"'),
    ("bindings-erlang/**/*.app.src", r'\{vsn, "([^"]+)"\}'),
    ("deploy/helm/hstream/Chart.yaml", r'^(?:v|appV)ersion: "?([^"\n]+)"?$'),
]
# Package and image names in text: `hstream-server:1.2.3`, `hstreamdb-1.2.3.tgz`. `hstreamdb==0.5.0` and `hstreamdb
# 0.5.0` are the upstream clients.
MENTION = r"\b(?:hstream[\w-]*(?::|-|_erl-)|tag: )(\d+\.\d+\.\d+)\b"
TEXTS = ["*.md", "*Containerfile", "deploy/**/*.yaml"]
# Files that also mention other versions.
HISTORY = {"CHANGELOG.md"}


def main(arguments):
    version = re.search(WORKSPACE, read(SOURCE), re.M)[1]
    if arguments == ["show"]:
        print(version)
    elif not arguments:
        behind = [location for location in locations() if location[3] != version]
        for file, line, _, found in behind:
            print(f"{file}:{line}: {found} instead of {version}, the version in {SOURCE}")
        if behind:
            print(f"dev/release/version.py {version} writes it everywhere")
        return bool(behind)
    elif len(arguments) == 1 and re.fullmatch(r"\d+\.\d+\.\d+", arguments[0]):
        write(arguments[0])
    else:
        sys.exit(__doc__)
    return 0


def read(file):
    return (ROOT / file).read_text(encoding="utf-8")


def tracked(pattern):
    """Lists tracked files, and untracked files that git does not ignore."""
    listed = ["git", "ls-files", "--cached", "--others", "--exclude-standard", f":(glob){pattern}"]
    names = subprocess.run(listed, cwd=ROOT, check=True, capture_output=True, text=True).stdout.splitlines()
    return [name for name in dict.fromkeys(names) if (ROOT / name).is_file() and not (ROOT / name).is_symlink()]


def locations():
    """Finds every occurrence of our version: file, line, span in the file, version."""
    for pattern, expression in LOCATIONS:
        for file in tracked(pattern):
            found = list(matches(file, expression))
            if not found:
                sys.exit(f"{file}: there is no version where dev/release/version.py looks for it: {expression}")
            yield from found
    for pattern in TEXTS:
        for file in tracked(f"**/{pattern}" if "/" not in pattern else pattern):
            if file not in HISTORY:
                yield from matches(file, MENTION)


def matches(file, expression):
    text = read(file)
    for match in re.finditer(expression, text, re.M):
        yield file, text.count("\n", 0, match.start(1)) + 1, match.span(1), match[1]


def write(version):
    spans = {}
    for file, _, span, _ in locations():
        spans.setdefault(file, set()).add(span)
    for file, found in spans.items():
        text = read(file)
        # Replace from the end, so that earlier offsets stay valid.
        for start, end in sorted(found, reverse=True):
            text = text[:start] + version + text[end:]
        if text != read(file):
            (ROOT / file).write_text(text, encoding="utf-8")
            print(file)
    subprocess.run(["cargo", "update", "--quiet", "--workspace", "--offline"], cwd=ROOT, check=True)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
