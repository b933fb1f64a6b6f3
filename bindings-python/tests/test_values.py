"""Tests that a value is stored unchanged or rejected with its field name, and that received records can be appended."""

import datetime
import decimal
import importlib
import io
import random
import unittest
import uuid
from types import ModuleType
from typing import Any, List

import hstreamdb
import hstreamdb.sync
from seeding import SEED
from server_process import ServerTestCase


class WithStream(ServerTestCase):
    def setUp(self) -> None:
        self.client = self.connect_sync()
        self.addCleanup(self.client.close)
        self.stream = self.unique()
        self.client.create_stream(self.stream)
        self.producer = self.client.producer(self.stream).open()

    def records(self) -> List[hstreamdb.ReceivedRecord]:
        with self.client.single_shard_reader(self.stream, until="latest") as reader:
            return [record for batch in reader for record in batch]

    def values(self) -> List[Any]:
        return [record.value() for record in self.records()]


class Dicts(WithStream):
    def test_floats_keep_every_digit(self) -> None:
        numbers = random.Random(SEED)
        value = {"floats": [numbers.random() * 100 for _ in range(1000)]}
        self.producer.append(value)
        self.assertEqual(self.values(), [value])

    def test_errors_name_the_field(self) -> None:
        invalid = hstreamdb.InvalidArgumentError
        for value, error, reason in [
            (float("inf"), invalid, "infinity"),
            (decimal.Decimal("NaN"), invalid, "finite"),
            ("\ud800", invalid, "surrogate"),
            ({1: "a", "1": "b"}, invalid, "two keys"),
            ({(1, 2): "a"}, TypeError, "tuple"),
            (datetime.time(1, tzinfo=datetime.timezone.utc), invalid, "time zone"),
            (object(), TypeError, "object"),
        ]:
            with self.assertRaisesRegex(error, r'field "lines\[1\]\.x": .*' + reason):
                self.producer.append({"lines": [{}, {"x": value}]})
        cycle: List[Any] = []
        cycle.extend([cycle, cycle])
        with self.assertRaisesRegex(ValueError, "Circular"):
            self.producer.append({"cycle": cycle})
        self.producer.append({"counts": {1: (True, None)}})
        self.assertEqual(self.values(), [{"counts": {"1": [True, None]}}])


class Forwarding(WithStream):
    def test_a_received_record_keeps_kind_key_and_attributes(self) -> None:
        self.producer.append_many([{"n": 1}, b"\xff"], ["a", "b"], [[("tenant", "x")], {"tenant": "y"}])
        first, second = self.records()
        self.client.append(self.stream, first)
        self.producer.append_many([first, second])
        self.producer.append(first, key="", attributes=[*first.attributes.items(), ("try", "2")])
        self.producer.append_many([first, second], [None, "c"], [("all", "1")])
        structured, raw = ({"n": 1}, "a", {"tenant": "x"}), (b"\xff", "b", {"tenant": "y"})
        self.assertEqual(
            [(record.value(), record.key, record.attributes) for record in self.records()],
            [
                *(structured, raw, structured, structured, raw),
                ({"n": 1}, "", {"tenant": "x", "try": "2"}),
                ({"n": 1}, "a", {"all": "1"}),
                (b"\xff", "c", {"all": "1"}),
            ],
        )
        with self.assertRaisesRegex(TypeError, "attributes"):
            self.producer.append(b"", attributes=["ab"])

    def test_json_reads_json_text(self) -> None:
        self.producer.append_many(['{"id": 9007199254740993}', "[1]", "text", b'"\xff"'])
        records = self.records()
        self.assertEqual([record.json() for record in records[:2]], [{"id": 9007199254740993}, [1]])
        for record in records[2:]:
            with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "not JSON"):
                record.json()


class Tables(WithStream):
    def modules(self) -> List[ModuleType]:
        names = ["hstreamdb.frames", "hstreamdb.arrow", "numpy", "pandas", "pyarrow"]
        try:
            return [importlib.import_module(name) for name in names]
        except ImportError as error:
            self.skipTest(str(error))

    def test_nested_columns_of_parquet_arrive_whole(self) -> None:
        frames, arrow, _, pd, pa = self.modules()
        row = {
            "tags": ["a", "b"],
            "embedding": [n / 7 for n in range(1536)],
            "gaps": [1.5, None],
            "matrix": [[1, 2], []],
            "order": {"lines": [{"price": decimal.Decimal("1.10"), "day": datetime.date(2026, 1, 2)}]},
        }
        table = pa.Table.from_pylist([row, dict.fromkeys(row)])
        file = io.BytesIO()
        importlib.import_module("pyarrow.parquet").write_table(table, file)
        frames.append(self.producer, pd.read_parquet(file))
        arrow.append(self.producer, table.to_batches()[0])
        stored = dict(row, order={"lines": [{"price": "1.10", "day": "2026-01-02"}]})
        self.assertEqual(self.values(), [stored, dict.fromkeys(row)] * 2)

    def test_cells_of_numpy_and_pandas_keep_their_value(self) -> None:
        frames, _, np, pd, _ = self.modules()
        cells = [
            (np.int64(7), 7),
            (np.bool_(True), True),
            (np.float32(0.5), 0.5),
            ((1, "a"), [1, "a"]),
            ({3}, [3]),
            (np.eye(2), [[1, 0], [0, 1]]),
            (np.ma.array([1, 2], mask=[False, True]), [1, None]),
            (np.array(["2026-01-02T03:04:05.000000006", "NaT"], "M8[ns]"), ["2026-01-02T03:04:05.000000006", None]),
            ([pd.NA, pd.NaT, np.nan], [None, None, None]),
            (uuid.UUID(int=1), "00000000-0000-0000-0000-000000000001"),
            (decimal.Decimal("1.10"), "1.10"),
            (datetime.timedelta(hours=1), "1:00:00"),
            (pd.Timedelta(hours=1), "P0DT1H0M0S"),
            (pd.Period("2026-01"), "2026-01"),
            (pd.Interval(0, 1), "(0, 1]"),
        ]
        frames.append(self.producer, pd.DataFrame({"x": pd.Series([cell for cell, _ in cells], dtype=object)}))
        # repr tells True from 1.
        self.assertEqual(repr([value["x"] for value in self.values()]), repr([stored for _, stored in cells]))

    def test_other_cells_are_refused_with_field_and_row(self) -> None:
        frames, arrow, np, pd, pa = self.modules()
        for cell in (object(), bytearray(b"x"), pd.Series(range(100)), np.zeros(1, "i4,i4")):
            with self.assertRaisesRegex(TypeError, r'field "x\.items\[0\]" in row 1'):
                frames.append(self.producer, pd.DataFrame({"x": [{}, {"items": [cell]}]}))
        with self.assertRaisesRegex(TypeError, r'field "x\[0\]" in row 0: bytes'):
            arrow.append(self.producer, pa.table({"x": [[b"\xff"]]}))
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, r'field "x\[1\]": .*NaN'):
            arrow.append(self.producer, pa.table({"x": [[1.0, float("nan")]]}))
        times = pa.list_(pa.struct([("at", pa.time64("ns"))]))
        with self.assertRaisesRegex(TypeError, r'field "x\[\]\.at": .*nanoseconds'):
            arrow.append(self.producer, pa.table({"x": pa.array([[{"at": 1}]], times)}))
        frame = pd.DataFrame({"x": [np.arange(2000)]})
        with self.assertRaisesRegex(TypeError, "partition key"):
            frames.append(self.producer, frame, key="x")
        with self.assertRaisesRegex(TypeError, "frames.append"):
            self.producer.append_many(frame)
        with self.assertRaisesRegex(TypeError, "ndarray"):
            self.producer.append(np.array(["a", None]))
        self.assertEqual(self.values(), [])


if __name__ == "__main__":
    unittest.main()
