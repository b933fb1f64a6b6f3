"""The queries, each in one text for all engines. Placeholders in braces stand for what the engines spell differently.

Joins that Nexmark leaves unbounded have an interval of ten seconds. At the full event rate, it contains every match.
"""

from typing import Dict, List, NamedTuple, Optional

TEN_SECONDS = "INTERVAL '10' SECOND"
BID = "auction, bidder, price, channel, url, ts, extra"
AUCTION = "a.item, a.description, a.initial_bid, a.reserve, a.ts AS opened, a.expires, a.seller, a.category"
#: The bids that arrive while their auction is open.
VALID_BIDS = f"""auction a JOIN bid b ON a.id = b.auction
    AND b.{{t}} BETWEEN a.{{t}} AND a.{{t}} + {TEN_SECONDS} AND b.ts <= a.expires"""
PRICE_CLASSES = {"low": "price < 10000", "middle": "price >= 10000 AND price < 1000000", "high": "price >= 1000000"}
DAY = "DATE_FORMAT({t}, 'yyyy-MM-dd')"
WINDOW = "window_start, window_end"


class Query(NamedTuple):
    name: str
    title: str
    sql: str
    #: The columns that identify a result that later results replace. Empty if results are only added.
    key: str = ""
    #: Whether results can be withdrawn.
    withdraws: bool = False
    #: The clause for our server that delays results until their window closes.
    emit: str = ""
    #: If the results depend on the clock: a query over them whose rows do not.
    summary: Optional[str] = None
    #: Why Flink cannot run it.
    flink_lacks: Optional[str] = None
    #: Whether it reads bids, which are 92 % of the events.
    reads_bids: bool = True


def by_price(aggregate: str, name: str) -> str:
    """Returns columns with an aggregate of all bids and of each price class."""
    classes = [f"{aggregate} FILTER (WHERE {test}) AS {prefix}_{name}" for prefix, test in PRICE_CLASSES.items()]
    return ", ".join([f"{aggregate} AS {name}", *classes])


BIDS = by_price("COUNT(*)", "bids")
DISTINCT = by_price("COUNT(DISTINCT bidder)", "bidders") + ", " + by_price("COUNT(DISTINCT auction)", "auctions")

QUERIES: List[Query] = [
    Query("q0", "pass through", "SELECT auction, bidder, price, ts, extra FROM bid"),
    Query("q1", "currency conversion", "SELECT auction, bidder, 0.908 * price AS euros, ts, extra FROM bid"),
    Query("q2", "selection", "SELECT auction, price FROM bid WHERE MOD(auction, 123) = 0"),
    Query(
        "q3",
        "local item suggestion",
        f"""SELECT p.name, p.city, p.state, a.id FROM auction a JOIN person p ON a.seller = p.id
            AND p.{{t}} BETWEEN a.{{t}} - {TEN_SECONDS} AND a.{{t}} + {TEN_SECONDS}
        WHERE a.category = 10 AND p.state IN ('OR', 'ID', 'CA')""",
        reads_bids=False,
    ),
    Query(
        "q4",
        "average price of a category",
        f"""SELECT category, AVG(winning) AS average
        FROM (SELECT a.id, a.category, MAX(b.price) AS winning FROM {VALID_BIDS} GROUP BY a.id, a.category) w
        GROUP BY category""",
        key="category",
    ),
    Query(
        "q5",
        "hot items",
        f"""WITH counts AS (SELECT auction, COUNT(*) AS bids, {WINDOW} FROM {{hopping_bid}} GROUP BY auction, {WINDOW})
        SELECT c.auction, c.bids FROM counts c
        JOIN (SELECT MAX(bids) AS highest, {WINDOW} FROM counts GROUP BY {WINDOW}) m
            ON c.window_start = m.window_start AND c.window_end = m.window_end AND c.bids >= m.highest""",
    ),
    Query(
        "q6",
        "average price by seller",
        f"""SELECT seller, id,
            AVG(price) OVER (PARTITION BY seller ORDER BY ts, id ROWS BETWEEN 9 PRECEDING AND CURRENT ROW) AS average
        FROM (SELECT a.id, a.seller, b.price, b.ts,
                ROW_NUMBER() OVER (PARTITION BY a.id, a.seller ORDER BY b.price DESC, b.ts) AS nth
            FROM {VALID_BIDS}) w
        WHERE nth <= 1""",
        key="id",
        withdraws=True,
        flink_lacks="OVER with a bounded frame must be ordered by a time attribute",
    ),
    Query(
        "q7",
        "highest bid",
        f"""SELECT b.auction, b.price, b.bidder, b.ts, b.extra FROM bid b
        JOIN (SELECT MAX(price) AS highest, {{window_time}} FROM {{tumbling_bid}} GROUP BY {{timed_window}}) m
            ON b.price = m.highest AND b.{{t}} BETWEEN m.{{window_time}} - {TEN_SECONDS} AND m.{{window_time}}""",
    ),
    Query(
        "q8",
        "new users",
        f"""SELECT p.id, p.name, p.window_start AS since
        FROM (SELECT id, name, {WINDOW} FROM {{tumbling_person}} GROUP BY id, name, {WINDOW}) p
        JOIN (SELECT seller, {WINDOW} FROM {{tumbling_auction}} GROUP BY seller, {WINDOW}) a
            ON p.id = a.seller AND p.window_start = a.window_start AND p.window_end = a.window_end""",
        reads_bids=False,
    ),
    Query(
        "q9",
        "winning bids",
        f"""SELECT id, item, description, initial_bid, reserve, opened, expires, seller, category, auction_extra,
            bidder, price, ts, extra
        FROM (SELECT a.id, {AUCTION}, a.extra AS auction_extra, b.bidder, b.price, b.ts, b.extra,
                ROW_NUMBER() OVER (PARTITION BY a.id ORDER BY b.price DESC, b.ts) AS nth
            FROM {VALID_BIDS}) w
        WHERE nth <= 1""",
        key="id",
        withdraws=True,
    ),
    Query(
        "q10",
        "log with partition columns",
        f"SELECT auction, bidder, price, ts, extra, {DAY} AS dt, DATE_FORMAT({{t}}, 'HH:mm') AS hm FROM bid",
    ),
    Query(
        "q11",
        "user sessions",
        """SELECT bidder, COUNT(*) AS bids, MIN(ts) AS earliest, MAX(ts) AS latest FROM {sessions_of_bid}
        GROUP BY bidder{session}""",
        emit="EMIT FINAL",
    ),
    Query(
        "q12",
        "processing-time windows",
        f"SELECT bidder, COUNT(*) AS bids, {WINDOW} FROM {{clocked_bid}} GROUP BY bidder, {WINDOW}",
        key="bidder, window_start",
        summary="SELECT bidder, SUM(bids) AS bids FROM {0} GROUP BY bidder",
    ),
    Query(
        "q13",
        "side input join",
        """SELECT b.auction, b.bidder, b.price, b.ts, s.label
        FROM bid b JOIN {side_table} s ON MOD(b.auction, 10000) = s.id""",
    ),
    Query(
        "q14",
        "calculation",
        """SELECT auction, bidder, 0.908 * price AS euros,
            CASE WHEN HOUR({t}) BETWEEN 8 AND 18 THEN 'day' WHEN HOUR({t}) <= 6 OR HOUR({t}) >= 20 THEN 'night'
                ELSE 'other' END AS time_of_day,
            ts, extra, CHAR_LENGTH(extra) - CHAR_LENGTH(REPLACE(extra, 'c', '')) AS letters_c
        FROM bid WHERE 0.908 * price > 1000000 AND 0.908 * price < 50000000""",
    ),
    Query("q15", "bidding statistics", f"SELECT {DAY} AS dt, {BIDS}, {DISTINCT} FROM bid GROUP BY {DAY}", key="dt"),
    Query(
        "q16",
        "channel statistics",
        f"""SELECT channel, {DAY} AS dt, MAX(DATE_FORMAT({{t}}, 'HH:mm')) AS hm, {BIDS}, {DISTINCT}
        FROM bid GROUP BY channel, {DAY}""",
        key="channel, dt",
    ),
    Query(
        "q17",
        "auction statistics",
        f"""SELECT auction, {DAY} AS dt, {BIDS},
            MIN(price) AS lowest, MAX(price) AS highest, AVG(price) AS average, SUM(price) AS total
        FROM bid GROUP BY auction, {DAY}""",
        key="auction, dt",
    ),
    Query(
        "q18",
        "last bid",
        f"""SELECT {BID}
        FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY bidder, auction ORDER BY {{t}} DESC{{ties}}) AS nth FROM bid) b
        WHERE nth <= 1""",
        key="bidder, auction",
        withdraws=True,
    ),
    Query(
        "q19",
        "top ten prices",
        f"""SELECT {BID}, nth
        FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY auction ORDER BY price DESC{{ties}}) AS nth FROM bid) b
        WHERE nth <= 10""",
        key="auction, nth",
        withdraws=True,
    ),
    Query(
        "q20",
        "bids with their auction",
        f"""SELECT b.auction, b.bidder, b.price, b.channel, b.url, b.ts, b.extra, {AUCTION}, a.extra AS auction_extra
        FROM bid b JOIN auction a ON b.auction = a.id
            AND b.{{t}} BETWEEN a.{{t}} - {TEN_SECONDS} AND a.{{t}} + {TEN_SECONDS}
        WHERE a.category = 10""",
    ),
    Query(
        "q21",
        "channel id",
        """SELECT auction, bidder, price, channel,
            CASE LOWER(channel) WHEN 'apple' THEN '0' WHEN 'google' THEN '1' WHEN 'facebook' THEN '2'
                WHEN 'baidu' THEN '3' ELSE REGEXP_EXTRACT(url, '(&|^)channel_id=([^&]*)', 2) END AS channel_id
        FROM bid
        WHERE REGEXP_EXTRACT(url, '(&|^)channel_id=([^&]*)', 2) <> ''
            OR LOWER(channel) IN ('apple', 'google', 'facebook', 'baidu')""",
    ),
    Query(
        "q22",
        "URL directories",
        """SELECT auction, bidder, price, channel,
            SPLIT_INDEX(url, '/', 3) AS dir1, SPLIT_INDEX(url, '/', 4) AS dir2, SPLIT_INDEX(url, '/', 5) AS dir3
        FROM bid""",
    ),
]

Spelling = Dict[str, str]


def tumbling(template: str) -> Spelling:
    return {"tumbling_" + table: template.format(table) for table in ("person", "auction", "bid")}


OUR_SPELLING: Spelling = {
    **tumbling(f"TUMBLE({{0}}, ts, {TEN_SECONDS})"),
    "hopping_bid": f"HOP(bid, ts, {TEN_SECONDS}, INTERVAL '2' SECOND)",
    "sessions_of_bid": f"SESSION(bid, ts, {TEN_SECONDS})",
    "session": "",
    "clocked_bid": f"TUMBLE(bid, {TEN_SECONDS})",
    "window_time": "window_end",
    "timed_window": WINDOW,
    "side_table": "labels",
    "t": "ts",
    "ties": "",
}
OUR_SIDE_TABLE = "CREATE VIEW labels AS SELECT id, LAST(label) AS label FROM side GROUP BY id"

FLINK_SPELLING: Spelling = {
    **tumbling(f"TUMBLE(TABLE {{0}}, DESCRIPTOR(t), {TEN_SECONDS})"),
    "hopping_bid": f"HOP(TABLE bid, DESCRIPTOR(t), INTERVAL '2' SECOND, {TEN_SECONDS})",
    "sessions_of_bid": f"SESSION(TABLE bid PARTITION BY bidder, DESCRIPTOR(t), {TEN_SECONDS})",
    "session": ", " + WINDOW,
    "clocked_bid": f"TUMBLE(TABLE clocked_bid, DESCRIPTOR(clock), {TEN_SECONDS})",
    "window_time": "window_time",
    "timed_window": WINDOW + ", window_time",
    "side_table": "side FOR SYSTEM_TIME AS OF b.t AS",
    "t": "t",
    "ties": "",
}

DUCKDB_SPELLING: Spelling = {
    **tumbling("windows('{0}', 10000)"),
    "hopping_bid": "windows('bid', 2000)",
    "sessions_of_bid": """(
        SELECT *, SUM(starts) OVER (PARTITION BY bidder ORDER BY n) AS session FROM (
            SELECT *, (ts - LAG(ts, 1, 0) OVER (PARTITION BY bidder ORDER BY n) > 10000)::INT AS starts
            FROM bid WHERE is_closed(ts)))""",
    "session": ", session",
    "clocked_bid": "(SELECT *, t AS window_start, t AS window_end FROM bid)",
    "window_time": "window_end",
    "timed_window": WINDOW,
    "side_table": "side",
    "t": "t",
    # Our server ranks equal rows in order of arrival.
    "ties": ", n",
}
#: `{0}` is the time of the closing rows, whose own windows stay open.
DUCKDB_MACROS = """
CREATE OR REPLACE MACRO is_closed(ts) AS ts < {0};
CREATE OR REPLACE MACRO windows(source, step) AS TABLE
    SELECT *, epoch_ms((ts // step - back) * step) AS window_start, window_start + INTERVAL 10 SECOND AS window_end
    FROM query_table(source), range(10000 // step) AS steps(back) WHERE is_closed(ts);
CREATE OR REPLACE MACRO date_format(t, pattern) AS
    CASE pattern WHEN 'yyyy-MM-dd' THEN strftime(t, '%Y-%m-%d') WHEN 'HH:mm' THEN strftime(t, '%H:%M') END;
CREATE OR REPLACE MACRO split_index(text, separator, index) AS string_split(text, separator)[index + 1];
"""
