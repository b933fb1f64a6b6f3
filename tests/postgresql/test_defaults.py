"""The defaults of a session. PostgreSQL has no counterpart, so these tests state the results."""

from __future__ import annotations

import unittest
from typing import Any

import psycopg
from harness import ours


class Defaults(unittest.TestCase):
    def setUp(self) -> None:
        self.session = ours().connect()
        self.addCleanup(self.session.close)

    def run_sql(self, sql: str) -> Any:
        cursor = self.session.execute(sql)
        return cursor.fetchall() if cursor.description else None

    def test_a_given_setting_wins_until_it_is_reset(self) -> None:
        for statement, expected in [
            ("SELECT 1", "on"),
            ("SET hstream.online = off", "off"),
            ("RESET hstream.online", "on"),
            ("SET hstream.online = off; SET hstream.edition = 2028", "off"),
            ("RESET ALL", "on"),
        ]:
            self.run_sql(statement)
            self.assertEqual([(expected,)], self.run_sql("SELECT current_setting('hstream.online')"), statement)

    def test_only_the_year_of_the_manual_is_accepted(self) -> None:
        ours().connect(options="-c hstream.edition=2028").close()
        for value in ("2027", "none"):
            with self.assertRaisesRegex(psycopg.errors.InvalidParameterValue, "2028"):
                self.run_sql(f"SET hstream.edition = '{value}'")
            with self.assertRaisesRegex(psycopg.OperationalError, "2028"):
                ours().connect(options=f"-c hstream.edition={value}")

    def test_streams_keep_their_records_and_queries_include_them(self) -> None:
        self.run_sql("""
            CREATE STREAM kept (n INT); INSERT INTO kept VALUES (1), (2), (3);
            CREATE STREAM kept_big AS SELECT n FROM kept WHERE n > 1; INSERT INTO kept VALUES (4);
            CREATE STREAM kept_copy (n INT); INSERT INTO kept_copy SELECT n FROM kept
        """)
        self.assertEqual([(4,)], self.run_sql("SELECT count(*) FROM kept_copy"), "a copy still runs once")
        first = self.run_sql("SELECT n FROM kept_big EMIT CHANGES LIMIT 3 WITH (START = EARLIEST)")
        self.assertEqual([(2,), (3,), (4,)], first)
        server = ours().server
        assert server
        for name in ("kept", "kept_big"):
            self.assertEqual(0, server.request(f"/v1/streams/{name}")["backlog_duration"], name)
        with self.assertRaises(psycopg.errors.DuplicateTable):
            self.run_sql("CREATE STREAM kept (n INT)")

    def test_a_new_view_over_a_trimmed_stream_warns(self) -> None:
        self.run_sql("CREATE STREAM cut (n INT); INSERT INTO cut VALUES (1)")
        server = ours().server
        assert server
        server.request("/v1/streams/cut/trim", {"before": "latest"})
        notices: list[Any] = []
        self.session.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        self.run_sql("CREATE VIEW cut_sum AS SELECT sum(n) AS n FROM cut")
        self.assertEqual(1, len(notices), notices)
        self.assertRegex(notices[0], "^the view lacks the records that a trim")

    def test_a_view_that_would_take_dates_in_utc_is_refused(self) -> None:
        self.run_sql("""
            SET TIME ZONE 'America/New_York';
            CREATE TABLE flown (k INT PRIMARY KEY, at TIMESTAMPTZ, day DATE DEFAULT current_date, note TEXT)
        """)
        create = "CREATE OR REPLACE VIEW flown_{} AS SELECT k, {} AS value FROM flown"
        calendar = ["at::date", "date_trunc('month', at)", "extract(hour FROM at)", "to_char(at, 'YYYY-MM-DD')"]
        for value in [*calendar, "at >= '2013-02-01'", "day::timestamptz"]:
            with self.assertRaisesRegex(psycopg.errors.FeatureNotSupported, "AT TIME ZONE 'America/New_York'"):
                self.run_sql(create.format("refused", value))
        remedies = [
            "(at AT TIME ZONE 'America/New_York')::date",
            "at >= '2013-02-01 00:00-05'",
            "date_trunc('month', day::timestamp)::date",
        ]
        for index, value in enumerate([*remedies, "at + interval '1 month'", "note::date", "day + 1"]):
            self.run_sql(create.format(index, value))
        self.run_sql("SET hstream.utc_dates = on")
        self.run_sql(create.format("accepted", "at::date"))

    def test_a_view_that_a_migration_moves_to_utc_is_refused_until_it_is_replaced(self) -> None:
        daily = "CREATE OR REPLACE VIEW landed_daily AS SELECT at::date::text AS day, count(*) FROM landed GROUP BY 1"
        self.run_sql(f"""
            SET TIME ZONE 'America/New_York';
            CREATE TABLE landed (k INT PRIMARY KEY, at TIMESTAMP);
            INSERT INTO landed VALUES (1, '2013-01-01 22:00');
            {daily};
            CREATE VIEW landed_days AS SELECT count(*) FROM landed_daily;
            CREATE VIEW landed_hours AS SELECT k, extract(hour FROM at) FROM landed;
            CREATE VIEW landed_last AS SELECT count(*) AS n, max(at) FROM landed;
            ALTER TABLE landed ALTER at TYPE TIMESTAMPTZ WITH (CASCADE = TRUE)
        """)
        for statement in ["SELECT 1", "REFRESH VIEW landed_daily"]:
            self.run_sql(statement)
            for view in ["landed_daily", "landed_days", "landed_hours"]:
                with self.assertRaisesRegex(psycopg.errors.ObjectNotInPrerequisiteState, "takes dates .* in UTC"):
                    self.run_sql(f"SELECT * FROM {view}")
        self.assertEqual([(1,)], self.run_sql("SELECT n FROM landed_last"))
        self.assertEqual([("2013-01-01", 1)], ours().execute("SELECT * FROM landed_daily"))

        self.run_sql(f"SET hstream.utc_dates = on; {daily}; RESET hstream.utc_dates")
        self.assertEqual([("2013-01-01", 1)], self.run_sql("SELECT * FROM landed_daily"))
        self.assertEqual([(1,)], self.run_sql("SELECT * FROM landed_days"))
