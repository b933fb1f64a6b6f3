"""A dashboard survives a bad record, and its token reads one view. Each read runs on both nodes of a cluster."""

from __future__ import annotations

import json
import re
import subprocess
import unittest
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlparse

import psycopg
from harness import Endpoint
from server import BINARY, TIMEOUT_SECONDS

SKIP = "-c hstream.skip_errors=on"
TOKENS = [
    "root",
    "board name=board read-view:shown*",
    "editor name=editor read-view:shown* manage:shown* read:own write:own",
    "earlier name=earlier read:shown*",
]


class Dashboards(unittest.TestCase):
    nodes: list[Endpoint]
    http_address: str

    @classmethod
    def setUpClass(cls) -> None:
        resources = ExitStack()
        cls.addClassCleanup(resources.close)
        command = [str(BINARY), "--for-tests", "--nodes", "2", "--postgres-port", "0"]
        command += [f"--token={token}" for token in TOKENS]
        server = resources.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        )
        assert server.stdout
        values = dict(line.strip().split(" ", 1) for line in iter(server.stdout.readline, "ok\n"))
        port = urlparse(values["postgres"]).port
        assert port
        cls.http_address = re.findall(r"http://(127\.0\.0\.1:\d+)/", Path(values["log"]).read_text())[0]
        cls.nodes = [Endpoint(port), Endpoint(port + 10)]

    def setUp(self) -> None:
        self.sessions: dict[tuple[str, str, int], psycopg.Connection[Any]] = {}
        self.messages: list[str] = []

    def sql(self, sql: str, options: str = "", token: str = "root", node: int = 0) -> tuple[Any, str]:
        """Returns the rows or the SQLSTATE, and all messages."""
        if (options, token, node) not in self.sessions:
            session = self.sessions[options, token, node] = self.nodes[node].connect(password=token, options=options)
            session.add_notice_handler(lambda notice: self.messages.append(str(notice.message_primary)))
            self.addCleanup(session.close)
        self.messages.clear()
        try:
            cursor = self.sessions[options, token, node].execute(sql)
        except psycopg.Error as error:
            return error.sqlstate, f"{error} {self.messages}"
        return cursor.fetchall() if cursor.description else None, " ".join(self.messages)

    def change(self, sql: str, options: str = "") -> None:
        outcome, text = self.sql(sql, options)
        self.assertIsNone(outcome, text)

    def check(self, sql: str, expected: Any, message: str = "", options: str = "", token: str = "root") -> None:
        for node in range(len(self.nodes)):
            with self.subTest(sql=sql, options=options, token=token, node=node):
                outcome, text = self.sql(sql, options, token, node)
                self.assertEqual(expected, outcome, text)
                self.assertIn(message, text)
                if token == "board" and "secret" not in sql:
                    self.assertNotIn("secret", text)

    def http(self, path: str, body: Any = None, token: str = "root", key: str = "") -> tuple[int, str]:
        """Returns the status, and the body with the warnings."""
        headers = {"Authorization": f"Bearer {token}", **({"Idempotency-Key": key} if key else {})}
        with closing(HTTPConnection(self.http_address, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request("POST" if body else "GET", path, body and json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, response.read().decode() + response.headers.get("hstream-warnings", "")

    def append(self, stream: str, *notes: Any) -> None:
        records = [{"data": {"origin": "a", "note": note}} for note in notes]
        self.assertEqual(200, self.http(f"/v1/streams/{stream}/records?on_misfit=ignore", records)[0])

    def test_reads_and_views_skip_a_bad_record_and_writes_do_not(self) -> None:
        counts = "AS SELECT origin, count(*) AS n FROM ev GROUP BY origin"
        self.change(f"CREATE STREAM ev (origin TEXT, note INT); CREATE VIEW halted {counts}")
        self.append("ev", 7)
        self.check("SELECT n FROM halted", [(1,)])
        # Its replacement must keep its state, because a rebuild would lose that record.
        self.assertEqual(200, self.http("/v1/streams/ev/trim", {"before": "latest"})[0])
        self.append("ev", "", 7, 9)
        for read, code, rows in [
            ("SELECT count(*) FROM ev", "22P02", [(2,)]),
            ("SELECT * FROM (SELECT ARRAY[note / 2]::text FROM ev) q", "22P02", [("{3}",), ("{4}",)]),
            ("SELECT n FROM halted", "55000", [(1,)]),
        ]:
            self.check(read, code, "hstream.skip_errors")
            self.check(read, rows, "column note", SKIP)
        self.check("SELECT note FROM ev EMIT CHANGES LIMIT 2 WITH (START = EARLIEST)", [(7,), (9,)], "", SKIP)

        self.change("CREATE TABLE kept (k INT PRIMARY KEY); CREATE STREAM copied (k INT)")
        for target in ("kept", "copied"):
            self.check(f"INSERT INTO {target} SELECT note FROM ev", "22P02", options=SKIP)
            self.check(f"INSERT INTO {target} SELECT n FROM halted", "55000", options=SKIP)
            self.check(f"INSERT INTO {target} VALUES (1 / 0)", "22012", options=SKIP)

        self.change(f"CREATE VIEW fresh {counts}; CREATE VIEW stacked AS SELECT max(n) AS n FROM fresh", SKIP)
        self.change(f"CREATE OR REPLACE VIEW halted {counts}", SKIP)
        self.append("ev", "", 1)
        for view, count in (("fresh", 3), ("stacked", 3), ("halted", 4)):
            self.check(f"SELECT n FROM {view}", [(count,)], "wrong type")
        self.assertIn("SKIP_ERRORS", str(self.sql("SHOW CREATE VIEW fresh")))
        self.change(f"CREATE OR REPLACE VIEW halted {counts} WITH (SKIP_ERRORS = FALSE)", SKIP)
        self.append("ev", "")
        self.check("SELECT n FROM halted", "55000")

    def test_reads_skip_the_failed_rows_and_groups_of_a_running_view(self) -> None:
        self.change("""
            CREATE TABLE parts (k INT PRIMARY KEY); CREATE VIEW by_row AS SELECT 4 / k AS q FROM parts;
            CREATE VIEW by_group AS SELECT 4 / sum(k) AS q FROM parts GROUP BY k; INSERT INTO parts VALUES (0), (2)
        """)
        for source in ("by_row", "by_group", "(SELECT 4 / k AS q FROM parts) p"):
            for read in (f"SELECT max(q) FROM {source}", f"SELECT q FROM {source} JOIN parts ON k = q"):
                self.check(read, "22012")
                self.check(read, [(2,)], "division by zero", SKIP)

    def test_a_token_reads_its_views_and_nothing_behind_them(self) -> None:
        counts = "AS SELECT origin, count(*) AS n FROM secret_in WHERE origin <> 'secret' GROUP BY origin"
        self.change(f"""
            CREATE STREAM secret_in (origin TEXT, note INT); CREATE VIEW shown_halted {counts};
            CREATE STREAM own (n INT); CREATE STREAM shown_stream; CREATE TABLE shown_table (k TEXT PRIMARY KEY);
            CREATE VIEW shown_row AS SELECT k::int AS n FROM shown_table;
            CREATE VIEW shown_group AS SELECT max(k)::int AS n FROM shown_table;
            INSERT INTO shown_table VALUES ('secret')
        """)
        self.change(f"CREATE VIEW secret_counts {counts}; CREATE VIEW shown AS SELECT n FROM secret_counts", SKIP)
        self.change("CREATE VIEW above AS SELECT n FROM shown", SKIP)
        self.append("secret_in", 1, "secret")
        for sql, expected, message, options in [
            ("SELECT * FROM shown", [(1,)], "wrong type", ""),
            ("SELECT a.n FROM shown a JOIN (SELECT n FROM shown) b USING (n)", [(1,)], "wrong type", ""),
            ("SELECT origin FROM shown", "42703", "origin", ""),
            ("SELECT n FROM shown_halted", "55000", "aborted", ""),
            ("SELECT n FROM shown_halted", [], "aborted", SKIP),
            ("SELECT n FROM shown_row", "22P02", "", ""),
            ("SELECT n FROM shown_group UNION SELECT n FROM shown", "22P02", "", ""),
            ("SELECT n FROM shown_group UNION SELECT n FROM shown_row", [(None,)], "1 row", SKIP),
            ("SELECT column_name FROM information_schema.columns WHERE table_name = 'shown'", [("n",)], "", ""),
            (
                "SELECT has_table_privilege('shown', 'SELECT'), pg_get_viewdef('shown'::regclass)",
                [(True, None)],
                "",
                "",
            ),
            ("SELECT * FROM shown EMIT CHANGES", "42501", "read-view", ""),
            ("EXPLAIN SELECT * FROM shown", "42501", "read-view", ""),
            ("SHOW CREATE VIEW shown", "42501", "read-view", ""),
        ]:
            self.check(sql, expected, message, options, "board")
        self.check("SELECT * FROM shown", "42501", token="earlier")
        others = ("secret_in", "secret_counts", "above", "shown_stream", "shown_table")
        for sql in [
            *(f"SELECT * FROM {name}" for name in others),
            "CREATE OR REPLACE VIEW shown AS SELECT count(*) AS n FROM own",
            "CREATE VIEW shown_new AS SELECT count(*) AS n FROM secret_in",
            "CREATE VIEW shown_new AS SELECT n FROM shown WITH (DEAD_LETTER_STREAM = 'own')",
        ]:
            self.check(sql, "42501", token="editor")

        statements = ("SELECT * FROM shown", "SHOW VIEWS", "DESCRIBE shown", "DESCRIBE shown_halted")
        pages = ("/console/queries", "/console/queries/shown_halted")
        for path, body in [*(("/v1/sql", {"sql": sql}) for sql in statements), *((page, None) for page in pages)]:
            status, text = self.http(path, body, "board")
            self.assertEqual((200, True, False), (status, "shown" in text, "secret" in text), text)

    def test_an_idempotency_key_that_may_not_protect_a_request_causes_a_warning(self) -> None:
        self.change("CREATE STREAM keyed (n INT)")
        for key in ("", "k"):
            text = self.http("/v1/sql", {"sql": "INSERT INTO keyed VALUES (1)"}, key=key)[1]
            self.assertEqual(bool(key), "ignores Idempotency-Key" in text, text)
        for values, warns in (([1], False), ([1], False), ([2, 3], True)):
            text = self.http("/v1/streams/keyed/records", [{"data": {"n": n}} for n in values], key="k")[1]
            self.assertEqual(warns, "skipped 1 of 2" in text, text)
