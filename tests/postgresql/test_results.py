"""Cases in which the other ports only warn. Drivers hide notices, so this port gives the full result or an error."""

from __future__ import annotations

import unittest
from typing import Any

import psycopg
from harness import ours


class Results(unittest.TestCase):
    def setUp(self) -> None:
        self.session = ours().connect()
        self.addCleanup(self.session.close)

    def run_sql(self, sql: str) -> Any:
        cursor = self.session.execute(sql)
        return cursor.fetchall() if cursor.description else None

    def refused(self, sql: str, code: str, text: str = "") -> None:
        with self.assertRaises(psycopg.Error, msg=sql) as caught:
            self.run_sql(sql)
        self.assertEqual(code, caught.exception.sqlstate, caught.exception)
        self.assertIn(text, str(caught.exception))

    def trim(self, stream: str) -> None:
        server = ours().server
        assert server
        server.request(f"/v1/streams/{stream}/trim", {"before": "latest"})

    def test_a_stopped_source_is_an_error(self) -> None:
        self.run_sql("""
            CREATE STREAM halt (a INT); CREATE VIEW halt_sum AS SELECT sum(4 / a) AS s FROM halt;
            CREATE TABLE halt_rows (k INT PRIMARY KEY); CREATE VIEW halt_keys AS SELECT k FROM halt_rows;
            INSERT INTO halt VALUES (2); SELECT * FROM halt_sum; INSERT INTO halt VALUES (0)
        """)
        for start in ("", "INSERT INTO halt", "INSERT INTO halt_rows", "SELECT k FROM halt_rows UNION"):
            self.refused(f"{start} SELECT s FROM halt_sum", "55000", "division by zero")
        notices: list[str] = []
        self.session.add_notice_handler(lambda notice: notices.append(f"{notice.severity} {notice.message_primary}"))
        self.assertEqual([(2,)], self.run_sql("SELECT s FROM halt_sum WITH (STRICT = FALSE)"))
        self.assertRegex(notices[0], r"^WARNING view halt_sum is aborted .* out of date; .*\(SKIP_ERRORS = TRUE\)$")
        self.run_sql("SELECT * FROM halt_keys; TERMINATE QUERY halt_rows")
        for name in ("halt_rows", "halt_keys"):
            self.refused(f"SELECT * FROM {name}", "55000", "RESUME QUERY halt_rows")

    def test_a_source_that_may_lack_rows_is_an_error_until_it_is_repaired(self) -> None:
        self.run_sql("""
            CREATE STREAM gap_in (k INT); CREATE TABLE gap (k INT PRIMARY KEY) FROM gap_in;
            CREATE VIEW gap_count AS SELECT count(*) AS n FROM gap; SELECT * FROM gap_count;
            DECLARE live CURSOR WITH HOLD FOR SELECT k FROM gap EMIT CHANGES;
            PAUSE QUERY gap; INSERT INTO gap_in VALUES (1)
        """)
        reads = ["SELECT * FROM gap WHERE k = 1", "SELECT * FROM gap_count"]
        for read in reads:
            self.refused(read, "55000", "paused")
        self.trim("gap_in")
        self.run_sql("RESUME QUERY gap; INSERT INTO gap_in VALUES (2)")
        self.assertEqual([(2,)], self.run_sql("FETCH live"))
        self.refused(reads[0], "55000", "CLEAR WARNINGS")
        self.run_sql("INSERT INTO gap_in VALUES (1); ALTER TABLE gap CLEAR WARNINGS")
        self.assertEqual([[(1,)], [(2,)]], [self.run_sql(read) for read in reads])

    def test_a_table_without_a_key_is_a_stream_that_keeps_its_records(self) -> None:
        self.run_sql("CREATE TABLE keyless (a INT); CREATE VIEW keyless_sum AS SELECT sum(a) AS s FROM keyless")
        self.assertIn("DURATION = UNLIMITED", self.run_sql("SHOW CREATE STREAM keyless")[0][0])
        self.refused("CREATE TABLE keyless_sum (a INT)", "42P07")
        self.refused("CREATE TABLE keyless_default (a INT DEFAULT 1)", "42601", "PRIMARY KEY")
        self.refused("DROP TABLE keyless", "2BP01")
        self.run_sql("DROP TABLE keyless CASCADE")

    def test_reads_name_the_missing_key_that_makes_a_view_inexact(self) -> None:
        self.run_sql("CREATE TABLE unkeyed (id INT); CREATE TABLE looked_up (id INT PRIMARY KEY)")
        self.refused("CREATE VIEW unkeyed_rows AS SELECT * FROM unkeyed", "0A000", "primary key")
        notices: list[str] = []
        self.session.add_notice_handler(lambda notice: notices.append(notice.message_primary or ""))
        for view, rows, warns in [
            ("unkeyed_count", "unkeyed", False),
            ("unkeyed_join", "unkeyed JOIN looked_up USING (id)", True),
            ("unkeyed_top", "unkeyed_join", True),
        ]:
            self.run_sql(f"CREATE VIEW {view} AS SELECT count(*) AS n FROM {rows}")
            notices.clear()
            self.run_sql(f"SELECT * FROM {view}")
            self.assertEqual(warns, "create unkeyed with a PRIMARY KEY" in "".join(notices), view)

    def test_a_read_that_a_trim_overtakes_is_an_error(self) -> None:
        self.run_sql("CREATE STREAM overtaken (t TEXT)")
        # More than a read buffers.
        for _ in range(48):
            self.run_sql("INSERT INTO overtaken VALUES (repeat('x', 900000))")
        reads = {"stored": "", "followed": "EMIT CHANGES WITH (START = EARLIEST)"}
        for name, end in reads.items():
            self.run_sql(f"DECLARE {name} CURSOR WITH HOLD FOR SELECT t FROM overtaken {end}; MOVE 1 IN {name}")
        self.trim("overtaken")
        for name in reads:
            self.refused(f"MOVE 47 IN {name}", "55000", "incomplete")

    def test_a_view_equals_its_select(self) -> None:
        self.run_sql("""
            CREATE STREAM past (a INT); CREATE STREAM past_other (a INT); INSERT INTO past VALUES (4), (5);
            CREATE VIEW past_all AS SELECT count(*) AS n FROM past;
            CREATE VIEW past_top AS SELECT n FROM past_all;
            CREATE VIEW past_new WITH (START = LATEST) AS SELECT a FROM past GROUP BY a
        """)
        self.assertEqual([[(2,)], []], [self.run_sql(f"SELECT * FROM past_{name}") for name in ("all", "new")])
        replace = "CREATE OR REPLACE VIEW past_all AS SELECT"
        self.run_sql(f"{replace} sum(a) AS n FROM past")
        self.assertEqual([(9,)], self.run_sql("SELECT * FROM past_top"))
        self.refused(f"{replace} sum(a) AS n FROM past_other", "0A000")
        self.trim("past")
        self.refused(f"{replace} max(a) AS n FROM past", "0A000", "not replaced")
        self.run_sql("CREATE STREAM past_out AS SELECT n FROM past_top")
        self.refused(f"{replace} max(a) AS n FROM past", "2BP01", "CASCADE")

    def test_a_replacement_checks_the_readers_of_a_view_first(self) -> None:
        self.run_sql("""
            CREATE TABLE low_in (k INT PRIMARY KEY, v INT); INSERT INTO low_in VALUES (1, 2);
            CREATE VIEW low AS SELECT k, v FROM low_in; CREATE VIEW low_sum AS SELECT sum(v) AS s FROM low
        """)
        self.refused("CREATE OR REPLACE VIEW low AS SELECT k FROM low_in", "2BP01", "view low_sum")
        self.assertEqual([(1, 2)], self.run_sql("SELECT * FROM low"))
        self.run_sql("SET hstream.online = off; CREATE STREAM low_out AS SELECT v FROM low")
        self.assertEqual([("off",)], self.run_sql("SELECT setting FROM pg_settings WHERE name = 'hstream.online'"))
        self.run_sql("CREATE OR REPLACE VIEW low AS SELECT k, v + 1 AS v FROM low_in WITH (CASCADE = TRUE)")
        self.assertEqual([(3,)], self.run_sql("SELECT s FROM low_sum"))

    def test_alter_stream_breaks_no_reader(self) -> None:
        self.run_sql("""
            CREATE STREAM shape (g TEXT, a INT, b INT NOT NULL); INSERT INTO shape VALUES ('x', 70000, 2);
            CREATE VIEW shapes AS SELECT g, count(*) AS n FROM shape GROUP BY g; SELECT * FROM shapes
        """)
        self.refused("ALTER STREAM shape ADD c INT NOT NULL", "23502")
        self.refused("ALTER STREAM shape ALTER a TYPE SMALLINT", "22003")
        self.refused("ALTER STREAM shape DROP g", "2BP01", "view shapes")
        self.trim("shape")
        self.run_sql("ALTER STREAM shape DROP b, ALTER a TYPE BIGINT; INSERT INTO shape VALUES ('x', 5000000000)")
        self.assertEqual([("x", 2)], self.run_sql("SELECT * FROM shapes"))

    def test_statements_with_another_effect_than_in_postgresql_are_refused(self) -> None:
        self.run_sql("CREATE TABLE spared (k INT PRIMARY KEY)")
        # A declared stream without a retention counts as a table without a key.
        self.run_sql("CREATE STREAM spared_log (k INT) WITH (DURATION = INTERVAL 1 DAY)")
        self.refused("CREATE TABLE spared_copy AS SELECT * FROM spared", "0A000", "INSERT INTO")
        self.refused("DROP TABLE IF EXISTS spared_log", "42809", "DROP STREAM")
        self.refused("DROP STREAM IF EXISTS spared CASCADE", "42809", "DROP TABLE")
        self.refused("BEGIN; DROP TABLE spared", "25001")
        self.run_sql("ROLLBACK; DROP TABLE spared")
