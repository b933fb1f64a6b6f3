"""Linked code that Cargo.lock does not list: the toolchain's libraries and the console's chart library."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from pathlib import Path

from component import Component
from crates import Licences

UPLOT = Path(__file__).resolve().parents[2] / "server-sim/src/http/console/page/uplot"

RUST_NOTICE = """The Rust standard library is used under Apache-2.0.

Copyright (c) The Rust Project Developers (https://thanks.rust-lang.org)
Copyright (c) 2014 Alex Crichton (backtrace)
Copyright (c) 2019 The Crossbeam Project Developers (channels)
Copyright (c) 1991-2024 Unicode, Inc. (character tables, under Unicode-3.0)

It contains the crates addr2line, adler2, cfg-if, gimli, hashbrown, libc,
miniz_oxide, object and rustc-demangle under Apache-2.0, memchr under the
Unlicense, and compiler_builtins under MIT and Apache-2.0 WITH LLVM-exception.
Each Rust release lists their notices in share/doc/rust/COPYRIGHT-library.html."""


@dataclass(frozen=True)
class Other:
    name: str
    licences: list[str]
    source: str
    #: If there are any, the component gets the standard texts of its licences.
    holders: list[str] = field(default_factory=list)
    texts: list[str] = field(default_factory=list)

    def resolve(self, licences: Licences) -> Component:
        standard = [licences.standard_text(each, self.holders) for each in self.licences if self.holders]
        return Component(self.name, " AND ".join(self.licences), self.source, self.texts + standard)


def components(*, has_console: bool) -> list[Other]:
    found = [
        Other(
            "Rust standard library",
            ["Apache-2.0", "MIT", "Unicode-3.0"],
            "https://github.com/rust-lang/rust",
            holders=["The Rust Project Developers"],
            texts=[RUST_NOTICE],
        ),
        Other("Zig runtime, in releases for Linux", ["MIT"], "https://ziglang.org", holders=["Zig contributors"]),
        Other("musl, in releases for musl", ["MIT"], "https://musl.libc.org", holders=["Rich Felker, et al."]),
    ]
    if has_console:
        script, licence = ((UPLOT / name).read_text(encoding="utf-8") for name in ("uPlot.iife.min.js", "LICENSE"))
        source, version = re.match(r"/\*! (\S+) \(v(\S+)\)", script).groups()
        found.append(Other(f"uPlot {version}", ["MIT"], source, texts=[licence]))
    return found
