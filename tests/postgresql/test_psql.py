"""Compares psql's output for the scripts in `scripts/`: rows, command tags, and the SQLSTATE of errors and warnings."""

from __future__ import annotations

from pathlib import Path

from harness import Comparison


class Psql(Comparison):
    def compare(self, name: str) -> None:
        script = (Path(__file__).parent / "scripts" / f"{name}.sql").read_text(encoding="utf-8")
        self.same(lambda endpoint: endpoint.psql(script, "--echo-all", "--set=VERBOSITY=sqlstate"))

    def test_transactions(self) -> None:
        self.compare("transactions")

    def test_settings(self) -> None:
        self.compare("settings")

    def test_prepared_statements_cursors_and_copy(self) -> None:
        self.compare("statements")
