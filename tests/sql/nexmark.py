"""Checks the results of the Nexmark queries against DuckDB, with a small run of `make compare`."""

from __future__ import annotations

import subprocess
import sys

from server import BINARY, ROOT

EVENTS = 6_000


def check() -> str | None:
    options = ["--nexmark", "--only", "hstream", "--records", str(EVENTS), "--sql-server", BINARY]
    command = [sys.executable, ROOT / "dev/benches/compare/compare.py", *options]
    run = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    return run.stdout if run.returncode else None
