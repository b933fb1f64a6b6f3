"""Frames that are appended to declared columns, and the conversion that readers and writers share with SQL."""

import json
from datetime import date, datetime
from pathlib import Path

import hstreamdb
from table_case import TableCase, library

VECTORS = Path(__file__).parents[2] / "tests/conformance/vectors/declared.json"


class Fitting(TableCase):
    def declare(self, columns, kind="STREAM"):
        self.stream = self.unique().replace("-", "_")
        self.client.execute(f"CREATE {kind} {self.stream} ({columns})")

    def select(self):
        return self.client.select(f"SELECT * FROM {self.stream}")

    def test_sql_readers_and_writers_follow_the_shared_vectors(self):
        pa, cases = library("pyarrow"), json.loads(VECTORS.read_text("utf-8"))["cases"]
        columns = ", ".join(f"c{n} {case['type']}" for n, case in enumerate(cases))
        fields = {f'"c{n}": {case["stored"]}': "text" in case for n, case in enumerate(cases)}
        self.declare(columns)
        self.client.append(self.stream, ("{%s}" % ", ".join(field for field in fields if fields[field])).encode())
        table = pa.table(self.reader().as_table(exact=True))
        self.assertEqual(table.to_pylist(), pa.table(self.select().as_table(exact=True)).to_pylist())
        self.declare(columns)
        self.append(table, convert=True)
        self.assertEqual(pa.table(self.reader().as_table(exact=True)).to_pylist(), table.to_pylist())
        for field in (field for field in fields if not fields[field]):
            stored = self.client.append(self.stream, ("{%s}" % field).encode(), on_misfit="ignore")
            reader = self.client.single_shard_reader(self.stream, from_=stored, until="latest")
            with self.assertRaisesRegex(Exception, f"record {stored}", msg=field):
                pa.table(reader.as_table(exact=True))

    def test_misfits_are_stored_with_a_warning_or_refused(self):
        self.declare("id INT PRIMARY KEY, qty INT, price DOUBLE", "TABLE")
        table = library("pyarrow").table({"id": [1, 2, 3], "qty": [1, 2.5, 3], "prize": [1, 2, 3]})
        with self.assertLogs("hstreamdb", "WARNING") as logs:
            self.assertEqual(self.append(table, on_misfit="warn"), 3)
        self.assertRegex(logs.output[0], r'row 0: "prize" is not .* lacks price\s+row 1: column qty: .* INTEGER')
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "row 1: column qty") as raised:
            self.append(table.drop_columns("prize"))
        self.assertEqual((raised.exception.errors[0][0], len(self.records())), (1, 4))
        self.new_stream()
        self.assertRaises(hstreamdb.FailedPreconditionError, self.append, table, convert=True)

    def test_a_copy_of_json_is_equal(self):
        pa, pl, pd = library("pyarrow"), library("polars"), library("pandas")
        rows = [{"j": value} for value in [{"x": 1}, {"y": 2}, {"x": "a"}, "7", None]]
        self.declare("j JSON")
        self.client.append_many(self.stream, rows[:2])
        with self.assertLogs("hstreamdb", "WARNING") as logs:
            self.assertEqual(pa.table(self.select())["j"][0].as_py(), {"x": 1, "y": None})
        self.assertIn("exact=True", logs.output[0])
        self.client.append_many(self.stream, rows[2:])
        for source in [self.reader(), pl.DataFrame(self.select()), pd.DataFrame.from_arrow(self.reader())]:
            self.declare("j JSON")
            self.append(source, convert=True)
            self.assertEqual([record.json() for record in self.records()], rows)
        with self.assertLogs("hstreamdb", "WARNING") as logs:
            self.append(pa.table(self.reader()), on_misfit="warn")
        self.assertIn("row 0: column j: JSON text is stored as a string", logs.output[0])

    def test_a_time_without_a_zone_returns_without_one(self):
        pd, _ = library("pandas"), library("pyarrow")
        self.declare("at TIMESTAMP")
        frame = pd.DataFrame({"at": [datetime(2026, 1, 5, 10)]})
        self.append(frame, convert=True)
        for source in [self.reader(), self.select()]:
            self.assertEqual(len(frame.merge(pd.DataFrame.from_arrow(source.as_table(exact=True)))), 1)

    def test_frames_follow_the_options_of_their_producer(self) -> None:
        pd, _ = library("pandas"), library("pyarrow")
        frame, undeclared = pd.DataFrame({"day": ["2027-01-02"], "extra": [1]}), self.stream
        self.stream += "_declared"
        client = self.client
        with self.assertLogs("hstreamdb", "WARNING"):
            client.execute(f"CREATE STREAM {self.stream} (day DATE)")
            with client.producer(self.stream) as producer:
                producer.append_table(frame)
                with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "row 0: column day"):
                    producer.append_table(frame.assign(day="soon"))
                producer.append_table(frame.assign(day="later"), on_misfit="ignore")
            for stream in (self.stream, undeclared):
                with client.producer(stream, convert=True) as producer:
                    producer.append_table(frame)
            self.assertEqual(client.execute(f"SELECT * FROM {undeclared}"), frame.to_dict("records"))
        days = [record.value()["day"] for record in self.records()]
        self.assertEqual(days, ["2027-01-02", "later", date(2027, 1, 2)])
