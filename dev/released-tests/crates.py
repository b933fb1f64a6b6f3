"""Compiles a release's test crates against the libraries that cargo has built for this tree.

It calls rustc, because cargo would compile the client and the server again for another workspace.
"""

from __future__ import annotations

import json
import os
import subprocess
import tomllib
from functools import cached_property
from pathlib import Path
from typing import Any

from checkout import ROOT, Checkout


def _manifest(folder: Path) -> dict[str, Any]:
    return tomllib.loads((folder / "Cargo.toml").read_text())


def _series(version: str) -> list[str]:
    """The part of a version that compatible versions share."""
    numbers = version.lstrip("=~^").split(".")
    return numbers[: 2 if numbers[0] == "0" else 1]


class Crates:
    def __init__(self, checkout: Checkout) -> None:
        self._checkout = checkout
        self._workspace = _manifest(checkout.folder)["workspace"]

    def program(self, package: str, name: str) -> Path:
        folder = self._checkout.folder / package
        source = next(target["path"] for target in _manifest(folder)["bin"] if target["name"] == name)
        return self._compile(folder, source, name, ["dependencies"], [])

    def tests(self, package: str, source: str) -> Path:
        folder = self._checkout.folder / package
        features = [f'--cfg=feature="{feature}"' for feature in _manifest(folder).get("features", {})]
        return self._compile(folder, source, "tests", ["dependencies", "dev-dependencies"], ["--test", *features])

    @cached_property
    def _artifacts(self) -> list[dict[str, Any]]:
        """The libraries of this tree. dev/test.sh saves cargo's messages, so that no second build is needed."""
        saved = os.environ.get("HSTREAM_CARGO_MESSAGES")
        build = [ROOT / "dev/build.sh", "--workspace", "--test=client", "--bin=conformance", "--message-format=json"]
        lines = (Path(saved).read_text() if saved else subprocess.check_output(build, text=True)).splitlines()
        return [message for message in map(json.loads, lines) if "filenames" in message and not message["executable"]]

    def _built(self, name: str, version: str = "") -> Path | None:
        def fit(artifact: dict[str, Any]) -> tuple[bool, int]:
            # A dependency of build scripts is built a second time, with fewer features.
            return _series(artifact["package_id"].rpartition("@")[2]) == _series(version), len(artifact["features"])

        found = [artifact for artifact in self._artifacts if artifact["target"]["name"] == name.replace("-", "_")]
        # The first file may be a link that other builds replace.
        return Path(max(found, key=fit)["filenames"][-1].replace(".rmeta", ".rlib")) if found else None

    def _library(self, folder: Path) -> Path | None:
        """The release's own library for a folder below tests/, and this tree's for any other."""
        manifest = _manifest(folder)
        name = manifest["package"]["name"].replace("-", "_")
        if not folder.is_relative_to(self._checkout.folder / "tests"):
            return self._built(name)
        file, kind = f"lib{name}.rlib", ["--crate-type=rlib"]
        if manifest.get("lib", {}).get("proc-macro"):
            file, kind = f"lib{name}.so", ["--crate-type=proc-macro", "--extern=proc_macro"]
        return self._compile(folder, "src/lib.rs", file, ["dependencies"], [f"--crate-name={name}", *kind])

    def _dependency(self, folder: Path, name: str, entry: str | dict[str, Any]) -> Path | None:
        if isinstance(entry, str):
            return self._built(name, entry)
        if entry.get("workspace"):
            return self._dependency(self._checkout.folder, name, self._workspace["dependencies"][name])
        if "path" in entry:
            return self._library(folder / entry["path"])
        return self._built(entry.get("package", name), entry["version"])

    def _compile(self, folder: Path, source: str, file: str, sections: list[str], flags: list[str]) -> Path:
        output = self._checkout.programs / file
        if output.exists():
            return output
        manifest = _manifest(folder)
        entries = [entry for section in sections for entry in manifest.get(section, {}).items()]
        libraries = {name: self._dependency(folder, name, entry) for name, entry in entries}
        if source != "src/lib.rs":
            libraries[manifest["package"]["name"]] = self._library(folder)
        command = [
            *("rustc", folder / source, "-o", output, "--cap-lints=allow", "-Cembed-bitcode=no", *flags),
            f"--edition={self._workspace['package']['edition']}",
            *(f"-Ldependency={path.parent}" for path in (output, self._built("tokio")) if path),
            *(f"--extern={name.replace('-', '_')}={path}" for name, path in libraries.items() if path),
        ]
        variables = {
            "CARGO_MANIFEST_DIR": str(folder),
            "CARGO_PKG_NAME": manifest["package"]["name"],
            # Tests compare it with the version that the client reports.
            "CARGO_PKG_VERSION": _manifest(ROOT)["workspace"]["package"]["version"],
        }
        # In this tree, rustup selects the toolchain that cargo used.
        subprocess.run(command, cwd=ROOT, env={**os.environ, **variables}, check=True)
        return output
