"""Finds the linked crates and their licence texts. A crate is named `NAME VERSION`."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

from component import Component

ROOT = Path(__file__).resolve().parents[2]
TOOL_VERSION = "5.0.0"
#: The tool's text for a licence that a crate has no file for.
NOT_FOUND = "NOT FOUND"
#: The tool reads only a crate's main licence. Files with these names have further notices, such as those of C code.
NOTICE_FILE = re.compile(r"(licen[cs]e|notice|copying|copyright)(?!.*\.rs$)", re.IGNORECASE)
#: The licences among which a crate lets us choose. The tool has made the choice.
ALTERNATIVE = re.compile(r"licen[cs]e([-_](mit|apache.*|boost|zlib|0?bsd|isc))?(\.md|\.txt)?", re.IGNORECASE)
#: The GPL alternative to zstd's BSD licence, and a Python package in the source of pyo3.
NOT_APPLICABLE = ("zstd/COPYING", "pyo3-runtime/")
#: The copyright lines of crates that ship no licence file, if they differ from the authors in the manifest.
HOLDERS = {"https://github.com/napi-rs/napi-rs": ["2020 LongYinan", "2018 GitHub"]}
#: Notices that are only in source files.
SOURCE_NOTICES = {
    "libsqlite3-sys": "This crate contains SQLite, whose authors have placed it in the public domain: https://sqlite.org",
}


def cargo(*arguments: str) -> str:
    command = ["cargo", *arguments, "--locked", "--quiet"]
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout


def dependency_graph(roots: list[str]) -> dict[str, set[str]]:
    """The run-time dependencies of each crate on any platform. Crates of this workspace have no version in their name.

    All roots are resolved together, because `make dist` builds them in one call, which unifies their features.
    """
    platforms = json.loads((ROOT / "bindings-node/npm/platforms.json").read_text(encoding="utf-8"))
    selection = [f"--package={root}" for root in roots] + [f"--target={each['target']}" for each in platforms.values()]
    graph: dict[str, set[str]] = {}
    parents: list[str] = []
    tree = cargo("tree", "--edges=normal,no-proc-macro", "--prefix=depth", "--color=never", *selection)
    for depth, name, version, rest in re.findall(r"^(\d+)(\S+) v(\S+)(.*)$", tree, re.MULTILINE):
        crate = name if f"({ROOT}" in rest else f"{name} {version}"
        graph.setdefault(crate, set())
        del parents[int(depth) :]
        if parents:
            graph[parents[-1]].add(crate)
        parents.append(crate)
    return graph


def linked_into(graph: dict[str, set[str]], roots: list[str]) -> list[str]:
    """The third-party crates that the roots depend on, sorted."""
    found, waiting = set(roots), list(roots)
    while waiting:
        new = graph[waiting.pop()] - found
        found |= new
        waiting += new
    return sorted(crate for crate in found if " " in crate)


class Licences:
    """The output of cargo-bundle-licenses for the workspace."""

    def __init__(self) -> None:
        packages = json.loads(cargo("metadata", "--format-version=1"))["packages"]
        self._packages = {f"{each['name']} {each['version']}": each for each in packages}
        self._bundle = {f"{each['package_name']} {each['package_version']}": each for each in _run_tool()}

    def component(self, crate: str) -> Component:
        package, found = self._packages[crate], self._bundle[crate]
        texts = [each["text"] for each in found["licenses"] if each["text"] != NOT_FOUND]
        files = _notice_files(Path(package["manifest_path"]).parent, all_apply=" AND " in found["license"])
        if not texts:
            holders = HOLDERS.get(package["repository"]) or package["authors"] or [f"the {package['name']} authors"]
            texts = [self.standard_text(each["license"], holders) for each in found["licenses"]]
        texts += [file.read_text(encoding="utf-8") for file in files]
        if package["name"] in SOURCE_NOTICES:
            texts.append(SOURCE_NOTICES[package["name"]])
        source = f"https://crates.io/crates/{package['name']}/{package['version']}"
        return Component(crate, found["license"], source, texts)

    def standard_text(self, licence: str, holders: list[str]) -> str:
        """The most common text of a licence among the crates. The MIT licence gets the holders' copyright lines."""
        found = [each for crate in self._bundle.values() for each in crate["licenses"] if each["text"] != NOT_FOUND]
        texts = Counter(each["text"] for each in found if each["license"] == licence)
        # Other licences name a holder in their text, so that one crate's copy does not fit another crate.
        if licence not in ("Apache-2.0", "BSL-1.0", "MIT", "Unicode-3.0") or not texts:
            sys.exit(f"dev/notices: there is no text of {licence} for {', '.join(holders)}; add it to crates.py")
        text = texts.most_common(1)[0][0]
        if licence != "MIT":
            return text
        lines = "".join(f"Copyright (c) {holder}\n" for holder in holders)
        return f"{lines}\n{text[text.index('Permission is hereby granted') :]}"


def _notice_files(folder: Path, *, all_apply: bool) -> list[Path]:
    files = []
    for file in sorted(folder.rglob("*")):
        name = file.relative_to(folder).as_posix()
        if NOTICE_FILE.match(file.name) and file.is_file() and not name.startswith(NOT_APPLICABLE):
            if all_apply or not ALTERNATIVE.fullmatch(name):
                files.append(file)
    return files


def _run_tool() -> list[dict]:
    tools = ROOT / f".setup/bundle-licenses-{TOOL_VERSION}"
    program = tools / "bin/cargo-bundle-licenses"
    if not program.exists():
        cargo("install", "--debug", f"--root={tools}", f"cargo-bundle-licenses@{TOOL_VERSION}")
    # It warns about each text that differs from its template, and about missing texts, which `component` supplies.
    environment = {**os.environ, "RUST_LOG": "error"}
    command = [program, "--format=json", "--prefer=MIT"]
    output = subprocess.run(command, cwd=ROOT, env=environment, check=True, stdout=subprocess.PIPE).stdout
    return json.loads(output)["third_party_libraries"]
