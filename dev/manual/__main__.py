"""Does what the pages for newcomers tell them, on a new clone: python3 dev/manual [GROUP | PAGE]...

Commands and programs are those of the pages, which are written so that this works:

- A block of `sh` runs as it stands. A server at its end goes on until the page ends.
- The paragraph before a block says where: "in the checkout" or "outside the checkout". Otherwise it is where the last
  one has ended.
- "Save this program as `FILE`" writes the block to a file, "and run `COMMAND`" runs it.
- `make …` and `dev/…` within a text run in the checkout.

The clone has what is committed. Commands see a plain `PATH`, and a home with nothing but the settings of pip and npm.
Servers take free ports, and programs get these instead of 6570. What is compiled goes to `target` of this repository
and is not optimised.

With names of pages, the clone of the last run is brought up to date and used again.
"""

from __future__ import annotations

import sys

import clone
from reader import Reader

#: Each group is a part of `make test-all`.
GROUPS = {
    "quickstarts": [
        "README.md",
        "docs/quickstart/python.md",
        "docs/quickstart/node.md",
        "docs/quickstart/rust.md",
        "docs/quickstart/erlang.md",
        "docs/quickstart/sql.md",
        "docs/testing.md",
    ],
    "installs": [
        "bindings-python/README.md",
        "bindings-node/README.md",
        "bindings-erlang/README.md",
        "core-client/README.md",
        "server-sim/packages/README.md",
        "server-sim/packages/python/README.md",
        "server-sim/packages/npm/README.md",
    ],
    "release": ["docs/releasing.md"],
}


def main(names: list[str]) -> int:
    names = names or list(GROUPS)
    clone.prepare(anew=any(name in GROUPS for name in names))
    pages = [page for name in names for page in GROUPS.get(name, [name])]
    reader = Reader()
    for page in pages:
        clone.clean()
        reader.read(page)
    print(f"manual: {reader.passed} passed, {reader.failed} failed")
    return 1 if reader.failed or not reader.passed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
