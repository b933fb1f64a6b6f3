"""Checks of what only a later release does with stored data. They continue after the steps of a fixture."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Callable

import database
from server import Refused, Row
from session import Session, eventually
from topics import COPYING_VIEWS, INSERT_DOC, PRODUCTS, count_days, failing_view, flags_view

Upgrade = Callable[[Session], None]
#: Each with the releases whose fixtures have its data.
UPGRADES: list[tuple[tuple[str, ...], Upgrade]] = []


def upgrade(*releases: str) -> Callable[[Upgrade], None]:
    return lambda check: UPGRADES.append((releases, check))


def expect(ask: Callable[[], Any], expected: Any) -> None:
    found = eventually(ask, lambda answer: answer == expected)
    assert found == expected, f"{found} instead of {expected}"


def expect_numbers(session: Session, **views: int) -> None:
    expect(lambda: {name: session.view(name) for name in views}, {name: [{"n": n}] for name, n in views.items()})


def assert_refused(session: Session, statements: list[str], reason: str) -> None:
    for sql in statements:
        try:
            reply = session.reply(sql)
        except Refused as refusal:
            assert reason in str(refusal), refusal
        else:
            raise AssertionError(f"{sql} is accepted: {reply}")


def advice(session: Session, query: str) -> str:
    """Returns the advice in the status of a query that has a copy of a table."""
    return session.reply(f"DESCRIBE QUERY {query}").partition("to follow the table instead, ")[2]


@upgrade("0.6-views")
def queries_keep_their_dialect_or_move_with_their_state(session: Session) -> None:
    ends = session.view("d1_ends")
    session.run("CREATE OR REPLACE VIEW d1_ends AS SELECT end, COUNT(*) AS n FROM readings GROUP BY end")
    assert session.view("d1_ends") == ends
    session.run(
        "CREATE VIEW copied AS SELECT SUM(n) AS n FROM d1_ends",
        "CREATE OR REPLACE VIEW d1_totals AS SELECT COUNT(*) AS n, COUNT(DISTINCT n) AS kinds FROM readings "
        "WHERE 'a' LIKE 'a' WITH (STATE = WARN, START = LATEST)",
    )
    session.insert("readings", [{"n": 0, "end": "x"}, {"n": 9, "end": "x"}])
    expect(lambda: session.view("d1_totals"), [{"n": 12, "kinds": 5}])
    expect_numbers(session, copied=12)


@upgrade("0.7")
def copies_of_tables_stay_until_the_user_upgrades_them(session: Session) -> None:
    session.run("CREATE VIEW mixed AS SELECT SUM(t.n) + MAX(total.n) AS n FROM t, total")
    expect_numbers(session, top=110, mixed=430)
    session.run("UPDATE t SET n = n + 1 WHERE n > 0")
    session.run(*COPYING_VIEWS)
    expect_numbers(session, top=111, total=217, mixed=434, seen=205)
    assert not advice(session, "top")
    assert advice(session, "seen").startswith("upgrade view total, then run")
    for query, state in ("total", "REBUILD"), ("mixed", "REBUILD"), ("seen", "DISCARD"):
        sql = f"REFRESH QUERY {query} WITH (STATE = {state})"
        assert advice(session, query).startswith(f"run {sql}"), advice(session, query)
        session.run(sql)
        expect(lambda query=query: advice(session, query), "")
    session.run("DELETE FROM t WHERE id = 2", "INSERT INTO s VALUES (2)")
    expect_numbers(session, total=111, mixed=222, seen=111)


@upgrade("0.7")
def a_sink_follows_the_log_after_its_reset(session: Session) -> None:
    assert advice(session, "report_changes").startswith("upgrade view revenue, then reset its sink")
    session.run("REFRESH QUERY revenue WITH (STATE = REBUILD)")
    session.client.reset_connector_stream("report", "")
    session.run("DELETE FROM orders WHERE id = 1")
    expect(lambda: session.exported_table("report.db", "SELECT country, orders FROM revenue"), [["dex", 2], ["se", 1]])
    assert not advice(session, "report_changes")


@upgrade("0.7")
def changes_that_copies_cannot_apply_are_refused(session: Session) -> None:
    session.run("ALTER TABLE u ADD COLUMN m INT DEFAULT 5")
    alterations = ["ALTER TABLE u ALTER n TYPE BIGINT", "ALTER TABLE u DROP COLUMN m"]
    assert_refused(session, alterations, "each has its own copy of the table")
    changes = [
        "UPDATE u SET n = u.n + m WHERE id IN (1, 2)",
        "INSERT INTO u (id) VALUES (2) ON CONFLICT (id) DO UPDATE SET n = u.n + u.m",
        "INSERT INTO u (id) VALUES (2) ON CONFLICT (id) DO UPDATE SET n = 0 WHERE u.m = 0",
        "UPDATE u SET n = 0 WHERE id = 2 AND m = 0",
        "UPDATE u SET n = 0, m = 1 / (n - n) WHERE id = 2",
        "DELETE FROM u WHERE id = 1 AND m = 6",
    ]
    changes = [f"{sql} WITH (WAIT = FALSE, STRICT = FALSE)" for sql in changes]
    assert_refused(session, changes, "added (m) after table u was copied by queries u_top, u_total, so nothing")
    session.run(
        "UPDATE u SET m = 3 + 3, n = n * 1 WHERE id = 1 AND n > 0",
        "INSERT INTO u VALUES (3, 0, 7)",
        "INSERT INTO u VALUES (3, 0, 9) ON CONFLICT (id) DO UPDATE SET n = EXCLUDED.m",
        "UPDATE u SET n = n + m WHERE id = 3",
    )
    expect_numbers(session, u_top=221)
    session.run("REFRESH VIEW u_total WITH (ONLINE = FALSE)")
    assert_refused(session, changes, "copied by query u_top,")
    session.run("REFRESH VIEW u_top", "DROP VIEW ended")
    expect(lambda: advice(session, "u_top"), "")
    session.run(*changes, *alterations)
    expect_numbers(session, u_top=131)


@upgrade("0.7", "0.8")
def a_follower_has_the_dead_letters_and_the_counts_of_a_copy(session: Session) -> None:
    session.run("CREATE STREAM of_follower", failing_view("follower").replace("WITH (", "WITH (STRICT = FALSE, "))
    expect(lambda: session.view("follower"), session.view("copier"))
    assert "STATE = DISCARD" in advice(session, "copier")
    assert not advice(session, "follower")
    changes = [
        "INSERT INTO v VALUES (3, 100)",
        "UPDATE v SET n = 100 WHERE id = 2",
        "UPDATE v SET n = n / 0 WHERE id = 1",
        "INSERT INTO v VALUES (4, 100)",
    ]
    session.run(*(f"{sql} WITH (WAIT = FALSE, STRICT = FALSE)" for sql in changes))

    def outcome(name: str) -> tuple[list[Row], list[Any]]:
        letters = f"SELECT @key AS k, * FROM of_{name}"
        expect(lambda: len(session.select(letters)), len(changes))
        dropped = session.select(f"DESCRIBE QUERY {name}")[0]["description"]["settings"]["rowsDropped"]
        return session.select(letters), [[one["reason"], one["rows"], one["why"]] for one in dropped]

    follower, copier = eventually(lambda: (outcome("follower"), outcome("copier")), lambda both: both[0] == both[1])
    assert follower == copier, f"{follower} differs from {copier}"


@upgrade("0.8")
def a_repeated_statement_is_corrected_unless_that_loses_state(session: Session) -> None:
    session.run(flags_view("rebuilt"))
    expect(lambda: session.view("rebuilt"), [{"k": "true", "n": 2}])
    session.trim("docs")
    extended = flags_view("kept").replace(" FROM", ", COUNT(doc) AS m FROM")
    assert_refused(session, [extended], "STATE = WARN")
    for sql in flags_view("kept"), f"{extended} WITH (STATE = WARN)":
        reply = session.reply(sql)
        assert "the plan of an earlier release" in reply, reply
    session.run(INSERT_DOC)
    expect(lambda: session.view("kept"), [{"k": "TRUE", "n": 3, "m": 1}])


@upgrade("0.9")
def a_view_of_a_changed_zone_warns_until_it_is_rebuilt(session: Session) -> None:
    def warns(sql: str) -> bool:
        return "earlier rules of the time zone America/Vancouver" in session.reply(sql)

    def expect_warnings(**views: bool) -> None:
        expect(lambda: {name: warns(f"SELECT * FROM {name}") for name in views}, views)

    session.run(count_days("new", "instants"))
    expect_warnings(new=False, berlin=False, last_day=True, of_instants=True, of_whole=True)
    for name in "of_instants", "of_whole":
        session.run(f"REFRESH VIEW {name} WITH (STATE = REBUILD, CASCADE = TRUE)")
        expect_warnings(**{name: False})
        expect(lambda name=name: session.view(name), [{"day": "2027-01-04", "n": 1}])
    expect_warnings(last_day=False)
    expect(lambda: session.view("last_day"), [{"day": "2027-01-04"}])

    assert not warns("DESCRIBE QUERY day_names")
    # Reading the source again would write the results a second time.
    reply = session.reply("REFRESH QUERY day_counts WITH (STATE = REBUILD)")
    assert "use STATE = DISCARD" in reply and "EARLIEST" not in reply, reply
    assert warns("DESCRIBE QUERY day_counts")
    session.run("REFRESH QUERY day_counts WITH (STATE = DISCARD)")
    assert not warns("DESCRIBE QUERY day_counts")

    reply = session.reply("REFRESH VIEW of_cut WITH (STATE = REBUILD)")
    assert "keeps its state from earlier time zone rules" in reply, reply
    expect_warnings(of_cut=True)
    assert session.view("of_cut") == [{"day": "2027-01-03", "n": 1}]


@upgrade("0.9", "1.0")
def the_secrets_of_a_manifest_are_masked(session: Session) -> None:
    def shown() -> list[bool]:
        config = session.client.get_connector("people").config
        return ["europe" in config, "hunter2" in config]

    expect(shown, [True, False])


def resume_capture(session: Session, folder: Path) -> None:
    """Gives the source a database without its slot. It can only miss the slot if it has read its stored position."""
    with database.started("fsync=off") as postgres:
        postgres.query("CREATE DATABASE shop; CREATE DATABASE mirror")
        postgres.query(f"{PRODUCTS}; INSERT INTO products VALUES (1, 11), (3, 30)", "shop")
        session.resume("shop", {"port": postgres.port})
        expect(lambda: "on_lost_position" in session.client.get_connector("shop").docker_status, True)
        session.client.alter_connector_config("shop", '{"on_lost_position": "snapshot"}')
        expect(lambda: session.view("products"), [{"id": 1, "n": 11}, {"id": 3, "n": 30}])
        if (folder / "mirror.sql").exists():
            postgres.query((folder / "mirror.sql").read_text(), "mirror")
            session.resume("copy", {"port": postgres.port})
            expect(lambda: postgres.query("SELECT * FROM products ORDER BY id", "mirror"), ["1|11", "3|30"])
