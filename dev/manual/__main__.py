"""Runs the instructions of the introductory pages on a fresh clone: python3 dev/manual [GROUP | PAGE]...

Commands and programs are taken from the pages, which follow these conventions:

- A block of `sh` runs as it stands. A server at its end goes on until the page ends.
- The paragraph before a block says where: "in the checkout" or "outside the checkout". Otherwise it is where the last
  one has ended.
- "Save this program as `FILE`" writes the block to a file, "and run `COMMAND`" runs it.
- `make …` and `dev/…` within a text run in the checkout.

The clone contains only committed files. Commands get a minimal `PATH` and a home folder with only the pip and npm
settings. Servers use free ports, which replace 6570 in programs. Builds are unoptimised and go to this repository's
`target/manual`.

If pages are named, the clone from the last run is updated and reused.
"""

from __future__ import annotations

import signal
import sys

import clone
from reader import Reader

#: Each group is a part of `make test-all`.
GROUPS = {
    "readme": ["README.md"],
    "quickstarts": [
        "docs/getting-started/python.md",
        "docs/getting-started/node.md",
        "docs/getting-started/rust.md",
        "docs/getting-started/erlang.md",
        "docs/getting-started/sql.md",
        # The next page needs the server that this one installs.
        "docs/getting-started/installation.md",
        "docs/reference/clients/testing.md",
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
    "release": ["docs/development/releasing.md"],
}


def main(names: list[str]) -> int:
    # The commands run in their own sessions, which a timeout's signal does not reach. The reader stops them on an exit.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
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
