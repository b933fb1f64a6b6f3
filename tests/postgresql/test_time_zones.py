"""Statements compute in the time zone of their session, also where its clocks change."""

from __future__ import annotations

from datetime import date, datetime, timezone
from typing import Any

import psycopg
from harness import Comparison, Endpoint, both, ours

#: Havana changes its clocks at midnight, and Lord Howe by half an hour. JDBC names a fixed offset like the last.
ZONES = ["America/New_York", "America/Havana", "Australia/Lord_Howe", "CET-1CEST,M3.5.0,M10.5.0/3", "GMT-05:45"]
#: The days on which one of them changes, and the days before.
DAYS = "03-09 03-10 03-31 04-06 04-07 10-05 10-06 10-27 11-02 11-03 12-31".split()
TIMES = [f"2024-{day} {clock}" for day in DAYS for clock in "00:30 01:45 02:15 05:30 06:30 15:10 23:59:59.5".split()]
NEW_YORK = ZONES[0]

EXPRESSIONS = """
at, at::timestamp, at::date, at::time, at::text, at::varchar(13), ARRAY[at]::text, ARRAY[at]::date[]
wall::timestamptz, day::timestamptz, word::timestamptz, (word || '+02')::timestamptz, ARRAY[wall]::timestamptz[]
wall, wall::date, wall::text, day::timestamp, word::timestamp, ('{"' || word || '"}')::timestamptz[]
(word || '-04')::date, (word || 'Z')::timestamp, (to_jsonb(z) ->> 'at')::date, at::text::time
at AT TIME ZONE INTERVAL '5:30', wall AT TIME ZONE INTERVAL '-8 hours', at AT TIME ZONE INTERVAL '0 hours'
'x' || at, concat(at, wall), format('%s', at), quote_literal(at), array_to_string(ARRAY[at], ',')
to_jsonb(at), to_jsonb(wall), to_jsonb(ARRAY[at]), jsonb_build_object('a', at, 'b', wall), to_jsonb(z) ->> 'at'
timestamptz '2024-03-10 02:30', '2024-11-03 01:30'::timestamptz, '{2024-07-01,2024-07-01 09:00Z}'::timestamptz[]
'7/4/2024 1:05 PM'::timestamptz, '2024-07-01 09:00 EST'::timestamptz, '2024-07-01 09:00 Asia/Tokyo'::timestamptz
'2024-10-05 23:15:00.0000015'::timestamptz, '2024-01-01 10:00 GMT+3'::timestamptz, '2024-01-01 23:00-05'::date
at > wall, day <= at, at >= '2024-03-10', at BETWEEN day AND '2024-11-03 01:30', wall < '2024-03-10 06:00Z'::timestamptz
at IN ('2024-03-10 00:30', wall), wall::timestamptz = ANY (ARRAY[wall]), wall IS DISTINCT FROM at, nullif(at, wall)
nullif(wall, at), nullif(day, at), nullif(day, day::timestamptz), nullif(wall, wall::timestamptz), nullif(day, wall)
array_position(ARRAY[wall::timestamptz], '2024-03-09 00:30'), array_append(ARRAY[at], '2024-07-01')
array_remove(ARRAY[day], '2024-03-10'), array_prepend('2024-07-01', ARRAY[wall])
greatest(at, wall), least(day, at, '2024-06-01'), coalesce(wall, at), ARRAY[at, wall, day]
CASE WHEN id % 2 = 0 THEN at ELSE day END, CASE at WHEN wall THEN 1 WHEN '2024-03-10 00:30' THEN 2 END
at + interval '1 day', at - interval '1 mon 1 day 1 hour', interval '24 hours' + at, at + '1 day', at + (at - day)
at - wall, day - at, at - '2024-01-01', wall + interval '1 day', day + interval '1 day', day + 1, day + time '02:30'
date_trunc('day', at), date_trunc('hour', at), date_trunc('week', at), date_trunc('year', at)
date_trunc('month', day), date_trunc('day', wall), date_trunc('day', at, 'Asia/Tokyo'), date(at)
extract(hour FROM at), extract(dow FROM at), date_part('epoch', at), date_part('epoch', wall), date_part('epoch', day)
extract(timezone FROM at), extract(timezone_hour FROM at), extract(timezone_minute FROM at), extract(hour FROM wall)
to_char(at, 'YYYY-MM-DD HH24:MI WW TZ OF'), to_char(wall, 'DD HH24'), to_char(day, 'DD HH24 OF'), to_char(id, '999')
to_timestamp(left(word, 16), 'YYYY-MM-DD HH24:MI'), to_timestamp('2024 09 +02', 'YYYY HH24 TZH'), to_timestamp(id)
make_timestamptz(2024, 3, 10, id % 24, 30, 0), make_timestamptz(2024, 11, 3, id % 24, 0, 0, 'America/Chicago')
age(at, wall), age(at, '2023-01-31'), age(wall, day)
date_bin('1 day', at, '2024-01-01'), date_bin('2 hours', wall, '2024-01-01'), date_bin('1 day', at, day)
at AT TIME ZONE 'Asia/Tokyo', wall AT TIME ZONE 'Asia/Tokyo', day AT TIME ZONE 'UTC', (at AT TIME ZONE 'UTC')::date
localtimestamp = now()::timestamp, current_date = now()::date, localtime = now()::time, age(current_date::timestamp)
lag(wall) OVER (ORDER BY id)::date, max(wall) OVER ()::date, first_value(wall) OVER (ORDER BY id)::time
(SELECT max(wall) FROM zoned)::date, at IN (SELECT wall FROM zoned), wall > ALL (SELECT at FROM zoned WHERE id < 9)
""".strip().splitlines()

QUERIES = """
SELECT at::date, count(*), min(wall)::time, jsonb_agg(at ORDER BY id) FROM zoned GROUP BY 1 ORDER BY 1
SELECT mode() WITHIN GROUP (ORDER BY wall)::time, (array_agg(wall ORDER BY id))[1]::time FROM zoned
SELECT id FROM zoned WHERE at >= date '2024-03-10' AND at < '2024-03-11' ORDER BY 1
SELECT a.id, b.id FROM zoned a JOIN zoned b ON a.at = b.wall ORDER BY 1, 2
SELECT at FROM zoned UNION SELECT wall FROM zoned UNION SELECT day FROM zoned ORDER BY 1
SELECT * FROM (VALUES (timestamptz '2024-07-01'), (date '2024-07-02'), ('2024-07-03')) v
SELECT * FROM generate_series(timestamptz '2024-03-08 02:30', '2024-11-05', '1 day')
SELECT t, t::date FROM generate_series(date '2024-01-31', date '2024-12-31', interval '1 month') t
SELECT t, t::date FROM generate_series(timestamp '2024-03-10', '2024-03-11', interval '1 hour') t
SELECT generate_series('2024-11-04', '2024-11-02', interval '-5 hours')
""".strip().splitlines()

CHANGES = """
INSERT INTO moved VALUES (1, '2024-11-03 01:30', '2024-11-03 01:30', '2024-11-03', '')
INSERT INTO moved VALUES (2, date '2024-03-09', to_timestamp(1e9), to_timestamp(1e9), to_timestamp(1e9))
INSERT INTO moved SELECT id + 10, wall, at, at, at FROM zoned WHERE at::date = '2024-03-10'
INSERT INTO moved (id, at) SELECT 3, '2024-07-01'
UPDATE moved SET at = at + interval '1 day', wall = at, day = at, word = at WHERE at < '2024-03-10 03:00'
UPDATE moved SET at = z.wall, wall = z.at FROM zoned z WHERE z.id = moved.id AND z.at::time < '02:00'
INSERT INTO moved (id, wall) VALUES (1, '2024-07-01') ON CONFLICT (id) DO UPDATE SET at = excluded.wall
UPDATE moved SET at = ('2024-07-02') WHERE id = 3
DELETE FROM moved WHERE at::date = '2024-03-10'
DELETE FROM moved
""".strip().splitlines()


def session(endpoint: Endpoint, zone: str) -> psycopg.Connection[Any]:
    connection = endpoint.connect(prepare_threshold=None)
    connection.execute(f"SET TIME ZONE '{zone}'")
    return connection


def texts(connection: psycopg.Connection[Any], sql: str) -> list[list[bytes | None]]:
    """The rows as the server has written them."""
    result = connection.execute(sql).pgresult
    assert result
    return [[result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples)]


class TimeZones(Comparison):
    @classmethod
    def setUpClass(cls) -> None:
        rows = ", ".join(f"({id}, '{time}Z', '{time}', '{time[:10]}', '{time}')" for id, time in enumerate(TIMES))
        for endpoint in both():
            for name in ["zoned", "moved"]:
                endpoint.execute(
                    f"CREATE TABLE {name} (id INT PRIMARY KEY, at TIMESTAMPTZ, wall TIMESTAMP, day DATE, word TEXT)"
                )
            endpoint.execute(f"INSERT INTO zoned VALUES {rows}; CREATE INDEX zoned_at ON zoned (at)")

    def compare(self, statements: list[str], zones: list[str] = ZONES) -> None:
        for zone in zones:
            with session(both()[0], zone) as actual, session(both()[1], zone) as expected:
                for sql in statements:
                    with self.subTest(zone=zone, sql=sql):
                        self.assertCountEqual(texts(expected, sql), texts(actual, sql))

    def test_reads(self) -> None:
        self.compare([f"SELECT id, {items} FROM zoned z" for items in EXPRESSIONS] + QUERIES)

    def test_changes(self) -> None:
        self.compare(
            [f"{change} RETURNING moved.id, moved.at::text, moved.wall, moved.day, moved.word" for change in CHANGES],
            ZONES[::2],
        )

    def test_casts_of_text_follow_the_date_style(self) -> None:
        rows = "(1, '03-04-24'), (2, '3/4/05 1:05 PM'), (3, 'March 10, 2024 02:30'), (4, '2024-03-04'), (5, NULL)"
        items = "word::date, word::timestamp, word::timestamptz, ARRAY[word]::date[], ARRAY[word]::text::timestamptz[]"
        statements = [f"INSERT INTO moved (id, word) VALUES {rows}"]
        for order in ["MDY", "DMY", "YMD"]:
            statements += [
                f"SET DateStyle = {order}",
                f"SELECT id, {items} FROM moved",
                "UPDATE moved SET day = word::date RETURNING id, day",
            ]
        self.compare([*statements, "DELETE FROM moved"], ["UTC", NEW_YORK])
        for endpoint in both():
            with self.assertRaises(psycopg.DataError):
                endpoint.execute("SELECT substr(word, 3, 8)::date FROM zoned")

    def test_a_view_refuses_a_two_digit_year(self) -> None:
        ours().execute("CREATE TABLE years (id int PRIMARY KEY, word text); INSERT INTO years VALUES (1, '2024-03-04')")
        ours().execute("CREATE VIEW year_days AS SELECT id, word::date AS day FROM years")
        self.addCleanup(ours().execute, "DROP VIEW year_days; DROP TABLE years")
        self.assertEqual(ours().execute("SELECT day FROM year_days"), [(date(2024, 3, 4),)])
        ours().execute("INSERT INTO years VALUES (2, '03-04-24')")
        with self.assertRaisesRegex(psycopg.DataError, "four-digit year: use TO_DATE"):
            ours().execute("SELECT day FROM year_days")

    def test_the_offset_in_a_text_column_counts_in_utc(self) -> None:
        rows = ours().execute("SELECT (word || '+02')::date FROM zoned WHERE id = 0")
        self.assertEqual(rows, [(date(2024, 3, 8),)])

    def test_formats_of_intervals(self) -> None:
        lengths = "(interval '1 year 14 mons 3 days 27:04:05.678'), ('-1 mon -2 days -03:04:05.06'), ('0 s')"
        items = "to_char(n, 'YYYY YY MM DDD DD HH24:MI:SS.MS US SSSS'), to_char(n, 'FMDDth \"days\" HH12 am')"
        self.compare([f"SELECT {items} FROM (VALUES {lengths}) v(n)"], ["UTC"])

    def test_prepared_statements_follow_the_zone(self) -> None:
        wall, instant = datetime(2024, 3, 10, 2, 30), datetime(2024, 3, 10, 2, 30, tzinfo=timezone.utc)
        statements: list[tuple[str, list[Any]]] = [
            ("INSERT INTO moved VALUES (1, %s, %s, %s) RETURNING *", [wall, instant, instant]),
            ("UPDATE moved SET at = %s WHERE at = %s RETURNING *", [date(2024, 7, 1), wall]),
            ("SELECT id, at::date FROM zoned WHERE at < %s ORDER BY id", [wall]),
            ("DELETE FROM moved WHERE wall = %s RETURNING id", [instant]),
        ]

        def program(endpoint: Endpoint) -> list[Any]:
            results = []
            with endpoint.connect(prepare_threshold=0) as connection:
                for zone in ["UTC", NEW_YORK, NEW_YORK, "Asia/Tokyo", "UTC"]:
                    connection.execute(f"SET TIME ZONE '{zone}'")
                    results += [connection.execute(*statement).fetchall() for statement in statements]
            return results

        self.same(program)

    def test_defaults_read_the_clock_of_the_writing_session(self) -> None:
        for endpoint in both():
            endpoint.execute(
                "CREATE TABLE stamped (zone TEXT PRIMARY KEY, at TIMESTAMPTZ DEFAULT now(),"
                " wall TIMESTAMP DEFAULT now(), day DATE DEFAULT current_date)"
            )
        for zone in ["Etc/GMT-14", "Etc/GMT+12"]:
            self.compare([f"INSERT INTO stamped VALUES ('{zone}') RETURNING at - wall, at::date - day"], [zone])

    def test_fields_without_a_declared_type(self) -> None:
        with session(ours(), NEW_YORK) as connection:
            connection.execute("CREATE STREAM untimed")
            forms = "('2024-03-09 22:00'), ('2024-03-10T03:00Z'), (timestamp '2024-03-09 22:00'), (1710039600000)"
            connection.execute(f"INSERT INTO untimed (t) VALUES {forms}")
            items = "t::date, hour(t), t + interval '1 day' = '2024-03-10 22:00', date_trunc('day', t)"
            for option in ["", "WITH (STRICT = FALSE)"]:
                rows = texts(connection, f"SELECT {items} FROM untimed WHERE t < date '2024-03-10' {option}")
                self.assertEqual(rows, [[b"2024-03-09", b"22", b"t", b"2024-03-09 00:00:00-05"]] * 4)

    def test_a_view_over_undeclared_fields_keeps_its_kinds_of_times(self) -> None:
        ours().execute("CREATE STREAM moments")
        both()[1].execute("CREATE TABLE moments (t TEXT)")
        for endpoint in both():
            endpoint.execute(
                "CREATE VIEW loose_times AS SELECT t::timestamptz AS at, t::timestamp AS wall, t::date AS day,"
                " count(*) AS n FROM moments GROUP BY 1, 2, 3; INSERT INTO moments (t) VALUES ('2024-03-10T03:00Z')"
            )
        items = "at::text AS a, to_jsonb(at), wall::time, wall = '2024-03-10 03:00' AS b, day + interval '1 day'"
        sources = ["loose_times", "(SELECT * FROM loose_times) v JOIN (VALUES (1)) w(k) ON k = n"]
        self.compare([f"SELECT {items} FROM {source}" for source in sources], [NEW_YORK])

    def test_a_definition_with_utc_dates_computes_in_utc_and_warns_where_that_differs(self) -> None:
        view = "CREATE VIEW {{}} AS SELECT {} AS k, count(*) AS n FROM zoned GROUP BY 1".format
        alter = "CREATE STREAM {{0}} (a {}); ALTER STREAM {{0}} ALTER a TYPE {}".format
        for number, (zone, sql, warns) in enumerate(
            [
                (NEW_YORK, view("at::date"), True),
                (NEW_YORK, view("at > '2024-07-01'"), True),
                ("Asia/Kolkata", view("date_trunc('hour', at)"), True),
                (NEW_YORK, "CREATE TABLE {} (k INT PRIMARY KEY, at TIMESTAMPTZ DEFAULT '2024-07-01')", True),
                (NEW_YORK, view("date_trunc('hour', at + interval '1 hour') > '2024-07-01 00:00Z'"), False),
                (NEW_YORK, view("(at AT TIME ZONE 'America/New_York')::date - wall::date"), False),
                (NEW_YORK, view("word::date"), True),
                (NEW_YORK, alter("TIMESTAMPTZ", "TIMESTAMP"), True),
                (NEW_YORK, alter("DATE", "TIMESTAMPTZ"), True),
                (NEW_YORK, alter("TEXT", "DATE"), True),
                (NEW_YORK, alter("DATE", "TIMESTAMP"), False),
                ("Etc/UTC", alter("TIMESTAMPTZ", "TIMESTAMP"), False),
                ("Etc/UTC", view("at::date"), False),
            ]
        ):
            with self.subTest(zone=zone, sql=sql), session(ours(), zone) as connection:
                notices: list[str] = []
                connection.add_notice_handler(lambda notice, seen=notices: seen.append(notice.message_primary or ""))
                connection.execute("SET hstream.utc_dates = on")
                connection.execute(sql.format(f"zoned_{number}"))
                self.assertEqual(any("in UTC" in notice for notice in notices), warns, notices)
        with session(ours(), NEW_YORK) as connection:
            self.assertEqual(texts(connection, "SELECT DISTINCT n FROM zoned_0"), [[b"7"]])
