"""Tables of declared streams, and of queries over them."""

import json
from datetime import date, datetime, timezone
from decimal import Decimal

from table_case import TableCase, library

COLUMNS = 'id INTEGER NOT NULL, price DECIMAL(12,2), at TIMESTAMP, "Tag" TEXT, days DATE[], paid BOOLEAN'


class DeclaredTables(TableCase):
    def setUp(self):
        super().setUp()
        self.pa = pa = library("pyarrow")
        self.stream += "_declared"
        self.client.execute(f"CREATE STREAM {self.stream} ({COLUMNS})")
        self.schema = pa.schema(
            [
                pa.field("id", pa.int32(), nullable=False),
                ("price", pa.decimal128(12, 2)),
                ("at", pa.timestamp("us", "UTC")),
                ("Tag", pa.string()),
                ("days", pa.list_(pa.date32())),
                ("paid", pa.bool_()),
            ]
        )

    def store(self, *records, **options):
        return self.client.append_many(self.stream, [json.dumps(record).encode() for record in records], **options)

    def select(self, items="*", rest="", params=None):
        return self.pa.table(self.client.select(f"SELECT {items} FROM {self.stream} {rest}", params))

    def test_an_empty_stream_and_an_empty_result_have_the_declared_columns(self):
        self.assertEqual(self.pa.table(self.reader()).schema, self.schema)
        self.assertEqual(self.select().schema.types, self.schema.types)
        result = self.select("COUNT(*) AS n, MAX(at) AS last", "WHERE id > $1 GROUP BY paid", [1])
        self.assertEqual(result.schema.types, [self.pa.int64(), self.pa.timestamp("us", "UTC")])

    def test_a_reader_converts_values_as_sql_does(self):
        self.store(
            {"ID": "1", "price": 1.005, "at": "2026-01-05 10:00", "Tag": 7, "days": ["2026-01-05"], "paid": "t"},
            {"Id": 9, "id": 2.0, "price": "-3", "at": 1767607200000, "tag": "other", "paid": 0, "extra": {"a": 1}},
        )
        at = datetime(2026, 1, 5, 10, tzinfo=timezone.utc)
        expected = [
            {"id": 1, "price": Decimal("1.01"), "at": at, "Tag": "7", "days": [date(2026, 1, 5)], "paid": True},
            {"id": 2, "price": Decimal("-3.00"), "at": at, "Tag": None, "days": None, "paid": False},
        ]
        self.assertEqual(self.pa.table(self.reader()).to_pylist(), expected)
        self.assertEqual(self.select().to_pylist(), expected)

    def declare(self, columns):
        self.client.execute(f"ALTER STREAM {self.stream} ADD COLUMNS ({columns})")

    def test_the_values_give_the_scale_of_a_decimal_and_the_months_of_an_interval(self):
        self.declare("third DECIMAL, huge DECIMAL[], plain DECIMAL, term INTERVAL, pause INTERVAL")
        third, huge = "0." + "3" * 28, "9" * 30
        self.store(
            {"id": 1, "third": 5, "term": "P1D", "pause": "PT1H", "plain": 0.5},
            {"id": 2, "THIRD": {"$numberDecimal": third}, "huge": [1, huge], "term": {"$interval": "P1M"}},
        )
        pa, table = self.pa, self.pa.table(self.reader())
        decimals = [pa.decimal128(38, 28), pa.list_(pa.decimal128(38, 8)), pa.decimal128(38, 18)]
        self.assertEqual(table.schema.types[-5:], [*decimals, pa.month_day_nano_interval(), pa.duration("us")])
        self.assertEqual(table["third"].to_pylist(), [5, Decimal(third)])
        self.assertEqual(table["huge"].to_pylist(), [None, [1, Decimal(huge)]])
        self.assertEqual([tuple(term) for term in table["term"].to_pylist()], [(0, 1, 0), (1, 0, 0)])

    def test_a_reader_takes_the_other_spellings_of_bytes_and_times(self):
        self.declare("raw BYTEA")
        times = ["2026-01-05 10:00:00 UTC", "2026-01-05 11:00:00 +0100 UTC", "Mon, 05 Jan 2026 10:00:00 GMT"]
        self.store(*({"id": 1, "at": at, "raw": raw} for at, raw in zip(times, ["AP8=", "\\x00ff", "\\x00FF"])))
        expected = [{"at": datetime(2026, 1, 5, 10, tzinfo=timezone.utc), "raw": b"\x00\xff"}] * 3
        self.assertEqual(self.pa.table(self.reader()).select(["at", "raw"]).to_pylist(), expected)
        self.assertEqual(self.select("at, raw").to_pylist(), expected)

    def test_a_larger_sample_is_not_proposed_for_decimals_that_no_column_holds(self):
        self.declare("x DECIMAL, y DECIMAL")
        self.store({"id": 1, "x": 1, "y": 3}, {"id": 2, "x": 999999999999, "y": 1})
        with self.assertRaisesRegex(Exception, "ROUND the column in SQL") as raised:
            self.select("x / y AS q")
        self.assertNotIn("infer_records", str(raised.exception))

    def test_a_record_that_does_not_fit_ends_the_read(self):
        for record, says in [({"id": 1, "price": "cheap"}, "price"), ({"id": 2.5}, "id"), ({}, "not nullable")]:
            (stored,) = self.store(record, on_misfit="ignore")
            with self.assertRaisesRegex(Exception, f"record {stored}.*{says}"):
                self.pa.table(self.client.single_shard_reader(self.stream, from_=stored, until="latest"))

    def test_a_given_schema_replaces_the_declaration(self):
        self.store({"id": "not a number"}, on_misfit="ignore")
        table = self.pa.table(self.reader().as_table(self.pa.schema({"id": self.pa.string()})))
        self.assertEqual(table.to_pylist(), [{"id": "not a number"}])
