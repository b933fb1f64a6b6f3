"""What a fixture holds. Each topic stores its data, and lists the steps that check and continue it later.

No answer may depend on the date, so streams have no retention time, and windows stay for a hundred years.
"""

from __future__ import annotations

import json
import re
import time
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Any, Callable

from database import Database
from node import ADMIN_TOKEN, READER_TOKEN, RELEASES, is_at_least
from server import Row
from session import Session, eventually

CENTURY = "INTERVAL 36500 DAY"
#: Wednesday, 6 January 2027, at 12:00 UTC.
EVENT_MS = 1_799_236_800_000
#: A delay must be below ten years.
FAR_SECS = int(time.time()) + 9 * 365 * 86_400


@dataclass
class Writer:
    release: str
    now: Session
    postgres: Database
    topic: str = ""
    steps: list[Row] = field(default_factory=list)

    def has(self, first: str) -> bool:
        return is_at_least(self.release, first)

    def streams(self, *names: str, **options: Any) -> None:
        for name in names:
            self.now.client.create_stream(name, backlog_duration_secs=0, **options)

    def run(self, *statements: str) -> None:
        """Removes the retention time of each new stream at once, because on NATS a record keeps that of its append."""
        for sql in statements:
            self.now.run(sql)
            created = re.match(r"CREATE (?:STREAM|TABLE) (\w+)", sql)
            if created:
                self.now.client.alter_stream(created[1], backlog_duration_secs=0)

    def wait(self, call: Callable[[], Any], expected: Any) -> None:
        found = eventually(call, lambda answer: answer == expected)
        assert found == expected, f"{self.topic}: {found} instead of {expected}"

    def settle(self, *views: str) -> None:
        """A read of a view waits for the earlier appends."""
        for view in views:
            eventually(lambda view=view: self.now.view(view), lambda _: True)

    def do(self, call: str, *arguments: Any) -> None:
        """Adds a later step that runs once."""
        self.steps.append({"topic": self.topic, "do": [call, *arguments]})

    def ask(self, call: str, *arguments: Any) -> None:
        """Adds a later step that changes nothing, and is repeated until its answer is there."""
        self.steps.append({"topic": self.topic, "ask": [call, *arguments]})

    def ask_views(self, *views: str) -> None:
        for view in views:
            self.ask("view", view)


Topic = Callable[[Writer], None]
#: Each with the first and the last release that stores it.
TOPICS: list[tuple[Topic, str, str]] = []


def topic(first: str, last: str = RELEASES[-1]) -> Callable[[Topic], None]:
    return lambda store: TOPICS.append((store, first, last))


def numbers(first: int, end: int) -> list[str]:
    return [str(number) for number in range(first, end)]


@topic("0.1")
def catalog(w: Writer) -> None:
    w.now.client.create_stream("expiring", backlog_duration_secs=6000, shard_count=2)
    w.streams("deleted")
    w.now.append("deleted", ["gone"])
    w.now.client.delete_stream("deleted")
    w.ask("streams")
    w.ask("subscriptions")


@topic("0.1")
def streams(w: Writer) -> None:
    client = w.now.client
    w.streams("log", shard_count=3)
    for key in "abcd":
        client.append("log", f"single {key}", key, {"origin": "fixture"})
    for compression in "none", "gzip", "zstd":
        with client.producer("log", compression=compression) as producer:
            producer.append_many([f"{compression} {number}" for number in range(3)], "e")
    w.streams("trimmed", "emptied")
    ids = [client.append("trimmed", payload) for payload in numbers(0, 6)]
    client.trim_shard("trimmed", ids[3].shard_id, ids[3])
    w.now.append("emptied", numbers(0, 3))
    w.now.trim("emptied")
    for stream in "log", "trimmed", "emptied":
        w.ask("records", stream)
        w.do("append", stream, ["later"], "e")
        w.ask("payloads", stream)


@topic("0.1")
def subscriptions(w: Writer) -> None:
    w.streams("news", "dead")
    w.now.client.create_subscription("reader", "news", offset="earliest", max_unacked_records=500)
    w.now.client.admin_command("server sub policy reader --max-deliveries 5 --dead-letter-stream dead")
    w.now.append("news", numbers(0, 4))
    w.now.consume("reader", "3")
    w.now.append("news", numbers(4, 7))
    w.now.client.create_subscription("latecomer", "news", offset="latest")
    if w.has("0.6-joins"):
        w.ask("policy", "reader", ["max_deliveries", "dead_letter_stream"])
    w.do("append", "news", ["7"])
    w.do("consume", "reader", "7")
    w.do("consume", "latecomer", "7")


@topic("0.6-connectors")
def seeks(w: Writer) -> None:
    w.streams("batches")
    w.now.client.create_subscription("sought", "batches", offset="earliest")
    w.now.append("batches", ["0"])
    ids = w.now.client.append_many("batches", numbers(1, 5))
    w.now.client.seek_subscription("sought", ids[2])
    w.do("consume", "sought", "4")


@topic("0.6-connectors")
def registered_connectors(w: Writer) -> None:
    client = w.now.client

    def source(records: int) -> Row:
        return {"config": {"streams": [{"name": "items", "records": records}], "state_every": 1}, "interval": "1s"}

    client.create_connector("counter", "source", "counter", json.dumps(source(3)))
    w.wait(lambda: len(w.now.rows("counter_items")), 3)
    sink = {"config": {"file": "lines.jsonl"}, "stream": "counter_items", "state_every": "1s"}
    client.create_connector("lines", "sink", "lines", json.dumps(sink))
    # No release shows whether a state is stored. The recorded answers show if a connector has started again.
    time.sleep(10)
    for name in "counter", "lines":
        client.pause_connector(name)
    w.ask("connectors")
    w.do("resume", "lines", {"config": {"file": "$folder/lines.jsonl"}})
    w.do("resume", "counter", {**source(5), "interval": "1h"})
    w.ask("rows", "counter_items")
    w.ask("lines", "lines.jsonl")


def rides(first: int, end: int) -> list[Row]:
    return [{"n": n, "line": f"U{n % 2}", "at": EVENT_MS + n} for n in range(first, end)]


@topic("0.6-views")
def queries(w: Writer) -> None:
    w.streams("rides", "even", "counts", "paused")
    w.run(
        "INSERT INTO even SELECT n FROM rides WHERE n % 2 = 0",
        "INSERT INTO counts SELECT COUNT(*) AS n FROM rides",
        "CREATE VIEW days AS SELECT line, COUNT(*) AS n FROM TUMBLE(rides, at, INTERVAL 1 DAY) GROUP BY line "
        f"WITH (GRACE = {CENTURY}, KEEP = {CENTURY})",
    )
    # Only this release lets a reader create a view.
    w.now.reply(
        "CREATE VIEW lines AS SELECT line, COUNT(*) AS n, SUM(n) AS total, AVG(n) AS mean, MIN(n) AS low, "
        "MAX(n) AS high, TOPK(n, 2) AS top, COUNT(DISTINCT n % 5) AS kinds FROM rides GROUP BY line",
        READER_TOKEN if w.release == "0.6-views" else ADMIN_TOKEN,
    )
    w.now.insert("rides", rides(0, 6))
    w.settle("lines", "days")
    w.wait(lambda: (len(w.now.rows("even")), w.now.last_row("counts")), (3, {"n": 6}))
    # The totals can then come only from the stored state.
    time.sleep(2)
    w.now.trim("rides")
    w.now.client.create_query("later", "INSERT INTO paused SELECT n FROM rides;")
    w.now.client.pause_query("later")
    w.now.insert("rides", rides(6, 8))
    w.ask_views("lines", "days")
    w.do("insert", "rides", rides(8, 12))
    w.ask_views("days")
    w.ask("select", "SELECT * FROM lines", READER_TOKEN)
    w.ask("rows", "even")
    w.ask("last_row", "counts")
    w.ask("rows", "paused")
    w.do("run", "RESUME QUERY later")
    w.ask("rows", "paused")


def readings(first: int, end: int) -> list[Row]:
    """The event times are a day apart, so that they tell weeks from Thursday and weeks from Monday apart."""
    prices = ["12.5", "12.50", "7"]
    return [
        {"n": n % 4, "a": [n % 2, n % 3, 9], "p": {"$numberDecimal": prices[n % 3]}, "end": "x"}
        | {"at": EVENT_MS + n * 86_400_000 + n % 2 * 5000}
        for n in range(first, end)
    ]


#: Views whose statements dialect 2 refuses or reads differently, or whose state has another format there.
FIRST_DIALECT_VIEWS = {
    "d1_totals": "COUNT(*) AS n, SUM(n) AS total, MAX(n) AS high, COUNT(DISTINCT n) AS kinds FROM readings",
    "d1_weeks": "COUNT(*) AS n FROM TUMBLE(readings, at, INTERVAL 1 WEEK) GROUP BY window_start",
    "d1_slices": "SUM(ARRAY_LENGTH(a[0:1])) AS n FROM readings",
    "d1_slice_keys": "a[0:1] AS k, COUNT(*) AS n FROM readings GROUP BY a[0:1]",
    "d1_decimal_keys": "p, COUNT(*) AS n FROM readings GROUP BY p",
    "d1_hops": "COUNT(*) AS n FROM HOP(readings, at, INTERVAL 2 SECOND, INTERVAL 10 SECOND) GROUP BY window_start",
    "d1_ends": "end, COUNT(*) AS n FROM readings GROUP BY end",
    "d1_constant": "COUNT(*) AS n FROM readings GROUP BY 1",
}


@topic("0.6-views", last="1.0")
def first_dialect(w: Writer) -> None:
    # This release has no choice of the dialect.
    if w.release == "0.6-joins":
        return
    w.streams("readings")
    views = list(FIRST_DIALECT_VIEWS)
    for name, select in FIRST_DIALECT_VIEWS.items():
        options = [f"GRACE = {CENTURY}", f"KEEP = {CENTURY}"] if "window_start" in select else []
        options += ["DIALECT = 1"] if w.has("0.7") else []
        w.run(f"CREATE VIEW {name} AS SELECT {select}" + (f" WITH ({', '.join(options)})" if options else ""))
    if w.has("0.7"):
        w.run("CREATE VIEW d1_reader AS SELECT MAX(total) AS total, MAX(kinds) AS kinds FROM d1_totals")
        views.append("d1_reader")
    w.now.insert("readings", readings(0, 6))
    w.settle(*views)
    time.sleep(2)
    w.now.trim("readings")
    w.ask_views(*views)
    w.do("insert", "readings", readings(6, 10))
    w.ask_views(*views)


@topic("0.6-joins")
def pipelines(w: Writer) -> None:
    w.streams("bids", "asks", "matched", "looked_up")
    w.run(
        "INSERT INTO matched SELECT b.n AS bid, a.n AS ask FROM bids b JOIN asks a ON b.item = a.item "
        f"WITHIN ({CENTURY})",
        "CREATE VIEW totals AS SELECT item, SUM(n) AS total FROM bids GROUP BY item",
        "INSERT INTO looked_up SELECT a.n, t.total FROM asks a JOIN totals t ON a.item = t.item",
        "CREATE VIEW best AS SELECT item, n FROM bids "
        "QUALIFY ROW_NUMBER() OVER (PARTITION BY item ORDER BY n DESC) <= 2",
        "CREATE VIEW most AS SELECT MAX(c) AS n FROM (SELECT item, COUNT(*) AS c FROM bids GROUP BY item) g",
        # The second plan joins `z` before `y`, and keeps fewer columns in its copy of a view.
        "CREATE VIEW triples AS SELECT COUNT(*) AS n FROM totals x, totals y, totals z "
        "WHERE x.item = z.item AND y.item = z.item",
    )
    views = ["totals", "best", "most", "triples"]
    w.now.insert("bids", [{"item": "tea", "n": 1}, {"item": "tea", "n": 2}])
    w.settle(*views)
    w.now.insert("asks", [{"item": "tea", "n": 1}])
    w.wait(lambda: (len(w.now.rows("matched")), len(w.now.rows("looked_up"))), (2, 1))
    time.sleep(2)
    w.now.trim("bids")
    w.now.trim("asks")
    w.do("insert", "bids", [{"item": "tea", "n": 3}, {"item": "rum", "n": 9}])
    w.ask_views(*views)
    w.do("insert", "asks", [{"item": "tea", "n": 2}])
    w.ask("rows", "matched")
    w.ask("rows", "looked_up")


@topic("0.6-joins")
def stream_changes(w: Writer) -> None:
    w.now.client.create_stream("altered", backlog_duration_secs=600)
    w.now.client.alter_stream("altered", backlog_duration_secs=0, retention_bytes=1 << 30)
    w.now.append("altered", ["kept"])
    w.ask("size_limit", "altered")
    w.ask("payloads", "altered")


@topic("0.6-joins")
def named_producers(w: Writer) -> None:
    w.streams("numbers")
    w.now.produce("numbers", "job", 3)
    w.now.trim("numbers")
    w.do("produce", "numbers", "job", 5)
    if w.has("0.7"):
        w.now.produce("numbers", "deleted", 2)
        w.now.client.delete_producer_name("numbers", "deleted")
        w.do("produce", "numbers", "deleted", 1)
    w.ask("payloads", "numbers")


@topic("0.6-joins")
def work_queues(w: Writer) -> None:
    w.streams("tasks", "failed")
    limits = {"max_deliveries": 100, "dead_letter_stream": "failed", "backoff_base_ms": 5, "backoff_max_ms": 50}
    w.now.client.create_subscription("worker", "tasks", offset="earliest", strict_order=True, **limits)
    w.now.append("tasks", ["redriven"], "first")
    w.now.consume("worker", "redriven", {"redriven": "reject"})
    w.wait(lambda: w.now.payloads("failed"), ["redriven"])
    w.now.redrive("worker")
    w.now.consume("worker", "redriven")
    for payload in "retried", "rejected", "done":
        w.now.append("tasks", [payload], payload)
    w.now.consume("worker", "done", {"retried": "nack", "rejected": "reject"})
    w.wait(lambda: len(w.now.payloads("failed")), 2)
    w.now.append("tasks", ["held back"], "retried")
    w.ask("policy", "worker", [*limits, "strict_order"])
    w.do("consume", "worker", "held back")
    w.do("redrive", "worker")
    w.do("consume", "worker", "rejected")
    w.ask("lag", "worker")


@topic("0.7")
def tables(w: Writer) -> None:
    w.run(
        "CREATE TABLE customers (id BIGINT PRIMARY KEY, country TEXT, notes JSONB) WITH (SHARDS = 2)",
        "CREATE TABLE orders (id BIGINT PRIMARY KEY, customer BIGINT, total DECIMAL(12,2))",
        "CREATE VIEW revenue AS SELECT c.country, COUNT(*) AS orders, SUM(o.total) AS total "
        "FROM orders o JOIN customers c ON o.customer = c.id GROUP BY c.country",
        # Only 0.7 reads the literal as a string, and the stored groups must survive that difference.
        "CREATE VIEW tiers AS SELECT COALESCE(notes->'tier', '0') AS tier, COUNT(*) AS n FROM customers GROUP BY 1",
        """INSERT INTO customers VALUES (1, 'de', '{"tier": 1}'), (2, 'no', '{"tier": 1}')""",
        "INSERT INTO orders VALUES (1, 1, 9.90), (2, 1, 1.25), (3, 2, 5.00), (4, 2, 7.00)",
        "DELETE FROM orders WHERE id = 4",
        # A change that is applied twice gives another name.
        "UPDATE customers SET country = country || 'x' WHERE id = 1",
        "CREATE TABLE widened (id INT PRIMARY KEY)",
        "INSERT INTO widened VALUES (1)",
        "ALTER TABLE widened ADD COLUMN a INT DEFAULT 7",
        """CREATE SINK CONNECTOR report TO sqlite WITH ("path" = 'report.db', "view" = 'revenue')""",
    )
    report = ["report.db", "SELECT country, orders FROM revenue"]
    w.wait(lambda: w.now.exported_table(*report), [["dex", 2], ["no", 1]])
    views = ["customers", "orders", "revenue", "tiers", "widened"]
    w.ask_views(*views)
    w.do(
        "run",
        """INSERT INTO customers VALUES (3, 'se', '{"tier": 1}')""",
        "INSERT INTO orders VALUES (5, 3, 2.50)",
        "UPDATE orders SET total = total + 0.01, customer = 1 WHERE id = 3",
        "INSERT INTO widened VALUES (2, 8)",
    )
    w.ask_views(*views)
    w.ask("exported_table", *report)


@topic("0.7")
def included_connectors(w: Writer) -> None:
    w.streams("events")
    w.run(
        """CREATE SOURCE CONNECTOR hook FROM webhook WITH ("stream" = 'events', "signature" = 'token', """
        f""""signature_header" = 'X-Token', "secret" = '{ADMIN_TOKEN * 2}')"""
    )
    eventually(lambda: w.now.deliver("hook", {"id": 1}), lambda _: True)
    w.run(
        """CREATE SINK CONNECTOR archive TO files WITH ("stream" = 'events', "format" = 'jsonl', """
        """"file_age" = '1s')""",
        """CREATE SINK CONNECTOR history TO sqlite WITH ("path" = 'history.db', "stream" = 'events')""",
    )
    history = ["history.db", "SELECT id FROM events"]
    w.wait(lambda: (w.now.exported_files("events", "id"), w.now.exported_table(*history)), ([1], [[1]]))
    w.do("deliver", "hook", {"id": 2})
    w.ask("rows", "events")
    w.ask("exported_files", "events", "id")
    w.ask("exported_table", *history)


def connection(postgres: Database, database: str) -> str:
    return f""""host" = '127.0.0.1', "port" = {postgres.port}, "user" = 'postgres', "database" = '{database}'"""


#: The captured table in PostgreSQL.
PRODUCTS = "CREATE TABLE products (id BIGINT PRIMARY KEY, n INT)"


@topic("0.7")
def capture(w: Writer) -> None:
    """The connectors are paused, because PostgreSQL's log is not part of a fixture."""
    w.postgres.query("CREATE DATABASE shop; CREATE DATABASE mirror")
    w.postgres.query(f"{PRODUCTS}; INSERT INTO products VALUES (1, 10), (2, 20)", "shop")
    source = connection(w.postgres, "shop")
    w.run(f"""CREATE SOURCE CONNECTOR shop FROM postgresql WITH ({source}, "tables" = 'products')""")
    w.wait(lambda: w.now.client.stream_exists("shop_products"), True)
    w.now.run(f"{PRODUCTS} FROM shop_products")
    if w.has("0.8"):
        mirror = connection(w.postgres, "mirror")
        w.run(f"""CREATE SINK CONNECTOR copy TO postgresql WITH ({mirror}, "source" = 'shop')""")
    w.wait(lambda: len(w.now.view("products")), 2)
    w.postgres.query("UPDATE products SET n = 11 WHERE id = 1", "shop")
    w.wait(lambda: w.now.view("products"), [{"id": 1, "n": 11}, {"id": 2, "n": 20}])
    if w.has("0.8"):
        w.wait(lambda: w.postgres.query("SELECT to_regclass('products')", "mirror"), ["products"])
        w.wait(lambda: w.postgres.query("SELECT sum(n) FROM products", "mirror"), ["31"])
        w.now.client.pause_connector("copy")
    w.now.client.pause_connector("shop")
    w.ask_views("products")


@topic("0.8")
def job_queues(w: Writer) -> None:
    client = w.now.client
    client.create_queue("jobs", order_by_key=True, backlog_duration_secs=0, idempotency_window_secs=3600)
    w.now.append("jobs", ["finished"], "customer")
    w.now.consume("jobs", "finished")
    client.append("jobs", "first", "customer", idempotency_key="first")
    if w.has("0.9"):
        client.cancel_job("jobs", client.append("jobs", "cancelled", "customer"))
    client.append("jobs", "delayed", "customer", delay=2)
    w.do("consume", "jobs", "delayed")
    w.ask("lag", "jobs")

    client.create_queue("reminders", backlog_duration_secs=0)
    client.append("reminders", "far", deliver_at=datetime.fromtimestamp(FAR_SECS, timezone.utc))
    # The subscription stores its schedule once it has read the job.
    with client.consumer("reminders"):
        w.wait(lambda: w.now.is_scheduled("reminders", FAR_SECS), True)
    w.ask("is_scheduled", "reminders", FAR_SECS)


@topic("0.8")
def idempotency_keys(w: Writer) -> None:
    w.streams("payments", idempotency_window_secs=3600)
    for key in "a", "b":
        w.now.repeat("payments", key)
    w.ask("records", "payments")
    w.do("repeat", "payments", "a")


@topic("0.8")
def holds(w: Writer) -> None:
    w.streams("held")
    w.now.client.create_subscription("holder", "held", offset="earliest", hold_records=True)
    w.now.append("held", ["unread"])
    w.do("trim", "held")
    w.do("consume", "holder", "unread")


def scaled_view(factor: int) -> str:
    select = f"SELECT id % 2 AS half, SUM(n * {factor})::BIGINT AS n FROM stock GROUP BY 1"
    return f"CREATE OR REPLACE VIEW scaled AS {select}"


@topic("0.8")
def view_stacks(w: Writer) -> None:
    w.run(
        "CREATE TABLE stock (id BIGINT PRIMARY KEY, n BIGINT)",
        scaled_view(1),
        "CREATE VIEW stocked AS SELECT SUM(n)::BIGINT AS n FROM scaled WITH (STRICT = TRUE)",
        "INSERT INTO stock VALUES (1, 1), (2, 2) WITH (WAIT = TRUE)",
    )
    w.ask_views("stocked")
    w.do("run", "INSERT INTO stock VALUES (3, 3) WITH (WAIT = TRUE)")
    w.ask_views("stocked")
    if w.has("0.9"):
        w.run("CREATE INDEX by_n ON stock (n)", f"{scaled_view(10)} WITH (ONLINE = TRUE)")
        w.wait(lambda: w.now.view("stocked"), [{"n": 30}])
        w.ask("plan_has", "SELECT id FROM stock WHERE n = 2", "by_n")
        w.ask("select", "SELECT id FROM stock WHERE n = 2")
        w.do("run", f"{scaled_view(100)} WITH (ONLINE = TRUE)")
        w.ask_views("stocked")


# The topics below store state that a later release treats differently. `upgrades.py` continues them.


def flags_view(name: str) -> str:
    return f"CREATE OR REPLACE VIEW {name} AS SELECT doc->>'on' AS k, COUNT(*) AS n FROM docs GROUP BY 1"


INSERT_DOC = """INSERT INTO docs VALUES ('{"on": true}')"""


@topic("0.8")
def corrections(w: Writer) -> None:
    w.run("CREATE STREAM docs (doc JSONB)")
    w.run(flags_view("rebuilt"), flags_view("kept"), INSERT_DOC)
    w.run(
        "CREATE TABLE switches (id INT PRIMARY KEY, doc JSONB)",
        """INSERT INTO switches VALUES (1, '{"on": true}'), (2, '{"on": false}')""",
        "PAUSE QUERY switches",
        "DELETE FROM switches WHERE id = 1 AND doc->>'on' = 'TRUE' WITH (WAIT = FALSE, STRICT = FALSE)",
    )
    w.do("run", INSERT_DOC, "RESUME QUERY switches")
    w.ask_views("switches", "kept")


#: The last one reads the first.
COPYING_VIEWS = [
    "CREATE OR REPLACE VIEW total AS SELECT SUM(n) AS n FROM t",
    "CREATE OR REPLACE VIEW top AS SELECT MAX(n) AS n FROM t",
    "CREATE OR REPLACE VIEW seen AS SELECT SUM(total.n) AS n FROM s CROSS JOIN total",
]


def failing_view(name: str) -> str:
    return f"CREATE VIEW {name} AS SELECT id, 1 / (n - 100) AS q FROM v WITH (DEAD_LETTER_STREAM = of_{name})"


@topic("0.7", last="0.8")
def table_copies(w: Writer) -> None:
    for table in "tuv" if w.release == "0.7" else "v":
        w.run(f"CREATE TABLE {table} (id BIGINT PRIMARY KEY, n INT)", f"INSERT INTO {table} VALUES (1, 100), (2, 105)")
    w.streams("of_copier")
    w.run(failing_view("copier"))
    w.settle("copier")
    w.ask_views("v")
    if w.release != "0.7":
        return
    w.run(
        "CREATE VIEW u_total AS SELECT SUM(n) AS n FROM u",
        "CREATE VIEW u_top AS SELECT MAX(n) AS n FROM u_total",
        "CREATE VIEW ended AS SELECT id FROM u",
        "TERMINATE QUERY ended",
    )
    w.run("CREATE STREAM s (id BIGINT)")
    w.run(*COPYING_VIEWS, "INSERT INTO s VALUES (1)")
    w.wait(lambda: w.now.view("seen"), [{"n": 205}])
    # This release drops the change to 115.5. Its copies have done so already, and the table must do the same.
    w.run("PAUSE QUERY t", "PAUSE QUERY top", "UPDATE t SET n = n * 1.1 WHERE id IN (1, 2)")
    w.wait(lambda: w.now.view("total"), [{"n": 215}])
    w.do("run", "RESUME QUERY t", "RESUME QUERY top")
    w.ask_views("t", "top", "total", "seen")


def count_days(name: str, source: str, zone: str = "America/Vancouver") -> str:
    day = f"(at AT TIME ZONE '{zone}')::DATE::TEXT"
    return f"CREATE VIEW {name} AS SELECT {day} AS day, COUNT(*) AS n FROM {source} GROUP BY 1"


@topic("0.9", last="0.9")
def time_zones(w: Writer) -> None:
    # It is 23:30 on the day before with the rules of this release, and 00:30 with later ones.
    instant = "'2027-01-04T07:30:00Z'"
    day = "(at AT TIME ZONE 'America/Vancouver')::DATE::TEXT"
    w.run("CREATE TABLE instants (id INT PRIMARY KEY, at TIMESTAMPTZ)")
    w.run("CREATE STREAM whole (at TIMESTAMPTZ)")
    w.run("CREATE STREAM cut (at TIMESTAMPTZ)")
    w.run(
        *(count_days(f"of_{source}", source) for source in ("instants", "whole", "cut")),
        count_days("berlin", "instants", "Europe/Berlin"),
        f"CREATE STREAM day_counts AS SELECT {day} AS day, COUNT(*) AS n FROM whole GROUP BY 1",
        f"CREATE STREAM day_names AS SELECT {day} AS day FROM whole",
        "CREATE VIEW last_day AS SELECT MAX(day) AS day FROM of_instants",
        f"INSERT INTO instants VALUES (1, {instant}) WITH (WAIT = TRUE)",
        f"INSERT INTO whole VALUES ({instant})",
        f"INSERT INTO cut VALUES ({instant})",
    )
    w.settle("of_instants", "of_whole", "of_cut")
    time.sleep(2)
    w.now.trim("cut")
    w.ask_views("of_instants", "of_whole", "of_cut")


@topic("0.9")
def manifests(w: Writer) -> None:
    config = {"config": {"site": "europe", "pin": "hunter2", "streams": [{"name": "items", "records": 1}]}}
    w.now.client.create_connector("people", "source", "api", json.dumps(config))
    w.wait(lambda: len(w.now.rows("people_items")), 1)
    w.now.client.pause_connector("people")
    w.ask("rows", "people_items")
