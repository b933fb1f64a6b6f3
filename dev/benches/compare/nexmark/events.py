"""Generates the events in DuckDB. Each value is a hash of the seed and the event's number, so runs are repeatable.

The proportions, sizes and skew are the defaults of github.com/nexmark/nexmark.
"""

import os
from typing import Dict, List, Sequence

import duckdb

SEED = 1
#: The time of the first event, in milliseconds since 1970.
FIRST_MS = 1_700_000_000_000
EVENTS_PER_SECOND = 10_000
#: A small run has a lower rate, so that it has several windows.
MIN_SECONDS = 60
SIDE_ROWS = 10_000

#: The fields of each table, in types that DuckDB and Flink share. Times are milliseconds since 1970.
FIELDS: Dict[str, str] = {
    "side": "id BIGINT, label STRING, ts BIGINT",
    "person": "id BIGINT, name STRING, email STRING, card STRING, city STRING, state STRING, ts BIGINT, extra STRING",
    "auction": "id BIGINT, item STRING, description STRING, initial_bid BIGINT, reserve BIGINT, ts BIGINT, "
    "expires BIGINT, seller BIGINT, category BIGINT, extra STRING",
    "bid": "auction BIGINT, bidder BIGINT, price BIGINT, channel STRING, url STRING, ts BIGINT, extra STRING",
}

#: Of 50 events, the first is a person, the next three are auctions, and the others are bids. Ids start at 1000.
MACROS = """
CREATE MACRO pick(n, purpose, bound) AS (hash(n * 64 + purpose + {seed} * (1::BIGINT << 48)) % bound::UBIGINT)::BIGINT;
CREATE MACRO one_of(n, purpose, choices) AS choices[1 + pick(n, purpose, len(choices))];
CREATE MACRO letters(n, purpose, size) AS left(repeat(md5((n * 64 + purpose)::STRING), 1 + size // 32), size);
CREATE MACRO any_price(n, purpose) AS round(100 * pow(10, pick(n, purpose, 6000000) / 1e6))::BIGINT;
CREATE MACRO time_of(n) AS {first} + n * 1000 // {rate};
CREATE MACRO last_person(n) AS n // 50;
CREATE MACRO last_auction(n) AS n // 50 * 3 + least(n % 50 - 1, 2);
-- One of the `active` newest ids, or one of the next ten.
CREATE MACRO recent(n, purpose, newest, active) AS newest + 10 - pick(n, purpose, least(newest + 1, active) + 10);
-- Three quarters of the rows have the hot person, who changes every 100 persons.
CREATE MACRO any_person(n, hot) AS 1000 +
    CASE WHEN pick(n, 0, 4) > 0 THEN last_person(n) // 100 * 100 + hot ELSE recent(n, 1, last_person(n), 1000) END;
CREATE MACRO any_auction(n) AS 1000 +
    CASE WHEN pick(n, 2, 2) > 0 THEN last_auction(n) // 100 * 100 ELSE recent(n, 3, last_auction(n), 100) END;
CREATE MACRO url_of(c) AS 'https://www.nexmark.com/' || letters(c, 4, 5) || '/' || letters(c, 5, 4) || '/'
    || letters(c, 6, 5) || '/item.htm?query=1'
    || CASE WHEN c >= 4 AND pick(c, 7, 10) > 0 THEN '&channel_id=' || pick(c, 8, 1 << 30) ELSE '' END;
"""

#: The event's number `n` and the values of FIELDS.
ROWS = {
    "side": "SELECT n, n, n::STRING, {first} - 1000 FROM range({side_rows}) AS events(n)",
    "person": """
        SELECT n, 1000 + last_person(n),
            one_of(n, 9, ['Ada', 'Ben', 'Cleo', 'Dev', 'Eva', 'Finn']) || ' '
                || one_of(n, 10, ['Adams', 'Baker', 'Clark', 'Diaz', 'Evans']),
            letters(n, 11, 7) || '@' || letters(n, 12, 5) || '.com',
            (1000000000000000 + pick(n, 13, 9000000000000000))::STRING,
            one_of(n, 14, ['Phoenix', 'Los Angeles', 'Boise', 'Portland', 'Seattle', 'Cheyenne']),
            one_of(n, 15, ['AZ', 'CA', 'ID', 'OR', 'WA', 'WY']), time_of(n), letters(n, 16, 110 + pick(n, 17, 50))
        FROM range({count}) AS events(n) WHERE n % 50 = 0""",
    # An auction lasts on average until 100 more have started.
    "auction": """
        SELECT n, 1000 + last_auction(n), letters(n, 9, 3 + pick(n, 10, 17)), letters(n, 11, 3 + pick(n, 12, 97)),
            any_price(n, 13), any_price(n, 13) + any_price(n, 14), time_of(n), 1 + time_of(n + pick(n, 15, 3333)),
            any_person(n, 0), 10 + pick(n, 16, 5), letters(n, 17, 310 + pick(n, 18, 160))
        FROM range({count}) AS events(n) WHERE n % 50 BETWEEN 1 AND 3""",
    # Half of the bids come through four channels, and the others through 10,000.
    "bid": """
        SELECT n, any_auction(n), any_person(n, 1), any_price(n, 9),
            coalesce(['Apple', 'Google', 'Facebook', 'Baidu'][c + 1], 'channel-' || c), url_of(c), time_of(n),
            letters(n, 10, 54 + pick(n, 11, 28))
        FROM (SELECT n, CASE WHEN pick(n, 12, 2) = 0 THEN pick(n, 13, 4) ELSE 4 + pick(n, 13, 10000) END AS c
            FROM range({count}) AS events(n) WHERE n % 50 > 3)""",
}

#: Rows from an hour after the last event, which advance the watermark. They pass the filters, and match no other row.
CLOSING_ROWS = {
    "person": "-1, '', '', '', '', 'OR', {0}, ''",
    "auction": "-2, '', '', 0, 0, {0}, {0}, -3, 10, ''",
    "bid": "-4, -5, 0, '', '///item/a/b/c', {0}, ''",
}


class Events:
    """Tables of events in a DuckDB database of their own. Beside FIELDS, a row has its number `n` and its time `t`."""

    def __init__(self, count: int, tables: Sequence[str], folder: str):
        self.count, self.tables, self.folder = count, tables, folder
        os.makedirs(folder)
        self.database = duckdb.connect(config={"temp_directory": folder, "autoinstall_known_extensions": False})
        rate = max(1, min(EVENTS_PER_SECOND, count // MIN_SECONDS))
        self.closing_ms = FIRST_MS + count * 1000 // rate + 3_600_000
        values = {"seed": SEED, "first": FIRST_MS, "rate": rate, "count": count, "side_rows": SIDE_ROWS}
        self.database.execute("SET enable_progress_bar = false;" + MACROS.format(**values))
        for table in tables:
            self.database.execute("CREATE TABLE %s (n BIGINT, %s, t AS (epoch_ms(ts)))" % (table, FIELDS[table]))
            self.database.execute("INSERT INTO %s %s" % (table, ROWS[table].format(**values)))

    def add_closing_rows(self) -> None:
        """Lets an engine that cannot see the end of its input close all windows of the other events."""
        for table in set(self.tables) & set(CLOSING_ROWS):
            # One row alone would count as an outlier.
            for number in range(2):
                values = CLOSING_ROWS[table].format(self.closing_ms + number)
                self.database.execute("INSERT INTO %s VALUES (%d, %s)" % (table, self.count + number, values))

    def count_rows(self, source: str) -> int:
        return int(self.database.execute("SELECT count(*) FROM %s" % source).fetchall()[0][0])

    def write(self, table: str, as_records: bool = False) -> str:
        """Writes a table as JSON lines, optionally in the server's REST format. Returns the path."""
        path = os.path.join(self.folder, table + (".records" if as_records else ".json"))
        fields = ", ".join(field_names(table))
        columns = "struct_pack(%s) AS data" % fields if as_records else fields
        self.database.execute("COPY (SELECT %s FROM %s ORDER BY n) TO '%s' (FORMAT json)" % (columns, table, path))
        return path


def field_names(table: str) -> List[str]:
    return [field.split()[0] for field in FIELDS[table].split(", ")]
