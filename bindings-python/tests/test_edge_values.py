"""Tests parameters and table columns at the edges of their types."""

import os
import time
from datetime import datetime, timezone
from decimal import Decimal
from unittest import mock

import hstreamdb
from table_case import TableCase, library
from test_models import Created


class EdgeValues(TableCase):
    def found(self, condition, value):
        rows = self.client.select("SELECT n FROM %s WHERE %s" % (self.stream, condition), [value]).all()
        return [row["n"] for row in rows]

    def test_the_first_and_last_times_without_a_zone(self):
        times = [datetime.min, datetime(9999, 12, 31, 23, 59, 59)]
        self.new_stream([{"n": n, "at": at} for n, at in enumerate(times)])
        self.addCleanup(time.tzset)
        for zone in "EST5", "JST-9":
            with mock.patch.dict(os.environ, TZ=zone):
                time.tzset()
                self.assertEqual([self.found("at = $1", at) for at in times], [[0], [1]])
                self.assertEqual([self.found("@time > $1", at) for at in times], [[0, 1], []])

    def test_a_timestamp_of_pandas(self):
        at = library("pandas").Timestamp("2026-01-31 13:00")
        self.new_stream([{"n": 0, "at": at}, {"n": 1, "at": at.to_pydatetime().astimezone(timezone.utc)}])
        self.assertEqual(self.found("at = $1", at), [0, 1])

    def test_a_time_zone(self):
        zone = library("zoneinfo").ZoneInfo("UTC")
        self.new_stream([{"n": 0, "zone": zone}])
        self.assertEqual(self.found("zone = $1", zone), [0])

    def test_a_record_id(self):
        ids = self.new_stream([{"n": n} for n in range(3)])
        self.assertEqual(self.found("@id = $1", str(ids[1])), [1])
        self.client.append(self.stream, {"n": 3, "cause": ids[1]})
        self.assertEqual(self.found("cause = $1", ids[1]), [3])

    def test_append_many_names_the_refused_item(self):
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, r'field "id".*\(item 1 of the payloads\)'):
            self.client.append_many(self.stream, [Created(1), Created(None)])
        with self.client.producer(self.stream) as producer, self.assertRaisesRegex(TypeError, "item 2 of"):
            producer.append_many([{}, {}, {"x": object()}])

    def test_averages_of_different_sizes(self):
        pa = library("pyarrow")
        self.new_stream([{"g": len(x), "a": Decimal(x)} for x in ("20000000000.00", "0.10", "0.10", "0.20")])
        sql = "SELECT %%s AS a FROM %s GROUP BY g ORDER BY a" % self.stream
        with self.assertRaisesRegex(pa.ArrowInvalid, "float column .* ROUND"):
            pa.table(self.client.select(sql % "AVG(a)"))
        rows = self.client.select(sql % "AVG(a)").as_table(pa.schema({"a": pa.float64()}))
        self.assertEqual(pa.table(rows)["a"].to_pylist(), [2 / 15, 2e10])
        rounded = pa.table(self.client.select(sql % "ROUND(AVG(a), 2)"))
        self.assertEqual(rounded["a"].to_pylist(), [Decimal("0.13"), 2 * 10**10])

    def test_a_large_integer_in_a_frame(self):
        frame = library("pandas").DataFrame({"n": [1, 2**70]})
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, 'field "n": .*Decimal'):
            self.append(frame)
        self.append(frame.assign(n=frame["n"].map(Decimal, na_action="ignore")))
        self.assertEqual(len(self.found("n = $1", 2**70)), 1)
