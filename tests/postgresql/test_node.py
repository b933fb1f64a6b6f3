"""Compares the output of a program that uses node-postgres."""

from __future__ import annotations

from pathlib import Path

from harness import Comparison


class NodePostgres(Comparison):
    def test_values_types_and_errors(self) -> None:
        self.same(lambda endpoint: endpoint.run("node", str(Path(__file__).with_name("node.mjs")), endpoint.url))
