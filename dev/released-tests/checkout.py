"""A release's files, with copies of this tree's packages and server where its tests look for their own."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PYTHON = ROOT / ".setup/python/bin/python"
ERLANG_LIBRARIES = "bindings-erlang/_build/default/lib"


def _from_releases_script(command: str) -> str:
    return subprocess.check_output(["bash", "-c", f"source dev/releases.sh; {command}"], cwd=ROOT, text=True).strip()


def releases() -> list[str]:
    """Oldest first."""
    return _from_releases_script('echo "${releases[@]}"').split()


class Checkout:
    def __init__(self, release: str) -> None:
        self.release = release
        self.folder = ROOT / ".setup/released" / release / "tests"
        self.programs = self.folder / "target/debug"
        self.logs = self.folder / "logs"
        # The tests run at their default sizes and seeds.
        self.environment = {
            **{name: value for name, value in os.environ.items() if not name.startswith("HSTREAM_TEST_")},
            "HSTREAM_SERVER_BINARY": str(self.programs / "hstream-server"),
            "HSTREAM_CONFORMANCE_PYTHON": str(PYTHON),
            "PYTHONPATH": str(self.folder / "site-packages"),
            "ERL_LIBS": str(self.folder / ERLANG_LIBRARIES),
        }

    def create(self) -> None:
        """Copies everything, so that a build during the run does not affect it."""
        wheel = next(ROOT.glob(".setup/python/lib/*/site-packages/hstreamdb"), None)
        if wheel is None:
            sys.exit("dev/released-tests: the packages are not installed; run `make test-all PARTS=released_tests`")
        shutil.rmtree(self.folder, ignore_errors=True)
        built = shutil.ignore_patterns(".setup", "_build", "dist", "node_modules", "target")
        shutil.copytree(_from_releases_script(f"source_of {self.release}"), self.folder, symlinks=True, ignore=built)
        for folder in self.programs, self.logs, self.folder / ".setup":
            folder.mkdir(parents=True)
        shutil.copy(ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "debug/hstream-server", self.programs)
        shutil.copytree(wheel, self.folder / "site-packages/hstreamdb")
        for package in "bindings-node/dist", ERLANG_LIBRARIES:
            shutil.copytree(ROOT / package, self.folder / package)
        for file in ROOT / "bindings-node/package.json", *ROOT.glob("bindings-node/*.node"):
            shutil.copy(file, self.folder / "bindings-node")
        for tools in "bindings-node/node_modules", ".setup/bin", ".setup/py", ".setup/python":
            (self.folder / tools).symlink_to(ROOT / tools)
