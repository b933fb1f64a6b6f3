"""pgcli: its start outside UTC, its backslash commands, and its completion."""

from __future__ import annotations

import os
import sys
import unittest
from tempfile import TemporaryDirectory

from harness import Comparison, Endpoint, both

SETUP = """
CREATE TABLE cli_items (id INT PRIMARY KEY, name TEXT NOT NULL, at TIMESTAMPTZ);
CREATE INDEX cli_by_name ON cli_items (name);
CREATE VIEW cli_totals AS SELECT name, count(*) AS n FROM cli_items GROUP BY name;
INSERT INTO cli_items VALUES (1, 'a', '2026-07-01 13:00Z');
"""

COMMANDS = [r"\dt cli_*", r"\dv cli_*", r"\di cli_*", r"\d cli_items", r"\df cli_*", "SELECT * FROM cli_items"]


@unittest.skipUnless(os.environ.get("HSTREAM_TEST_ALL"), "needs HSTREAM_TEST_ALL")
class Pgcli(Comparison):
    @classmethod
    def setUpClass(cls) -> None:
        for endpoint in both():
            endpoint.execute(SETUP)

    def test_commands_run_in_the_local_zone(self) -> None:
        def program(endpoint: Endpoint) -> list[str]:
            with TemporaryDirectory() as home:
                start = ["env", f"XDG_CONFIG_HOME={home}", "TZ=America/New_York", sys.executable, "-m", "pgcli"]
                shown = endpoint.run(*start, endpoint.url, *(f"--command={command}" for command in COMMANDS))
            return [line for line in shown.splitlines() if line.startswith(("|", " "))]

        self.assertIn("2026-07-01 09:00:00-04", self.same(program)[-1])

    def test_completion_offers_relations_and_columns(self) -> None:
        from pgcli.completion_refresher import CompletionRefresher
        from pgcli.pgcompleter import PGCompleter
        from pgcli.pgexecute import PGExecute
        from prompt_toolkit.document import Document

        def program(endpoint: Endpoint) -> list[list[str]]:
            completer, executor = PGCompleter(), PGExecute(dsn=endpoint.url)
            self.addCleanup(executor.conn.close)
            for refresh in CompletionRefresher.refreshers.values():
                refresh(completer, executor)
            typed = ["SELECT * FROM public.cli_", "SELECT * FROM cli_totals t WHERE t."]
            return [sorted(one.text for one in completer.get_completions(Document(text), None)) for text in typed]

        self.assertIn("cli_totals", self.same(program)[0])
