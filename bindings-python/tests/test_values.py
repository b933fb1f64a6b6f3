"""Tests that a value is stored unchanged or rejected with its field name, and that received records can be appended."""

import array
import datetime
import decimal
import io
import random
import unittest
from typing import Any, List, Optional

import hstreamdb
import hstreamdb.sync
from seeding import SEED
from server_process import ServerTestCase
from table_case import library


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
    def test_nested_columns_of_parquet_arrive_whole(self) -> None:
        pd, pa = library("pandas"), library("pyarrow")
        row = {
            "tags": ["a", "b"],
            "embedding": [n / 7 for n in range(1536)],
            "gaps": [1.5, None],
            "matrix": [[1, 2], []],
            "order": {"lines": [{"price": decimal.Decimal("1.10"), "day": datetime.date(2026, 1, 2)}]},
        }
        table = pa.Table.from_pylist([row, dict.fromkeys(row)])
        file = io.BytesIO()
        library("pyarrow.parquet").write_table(table, file)
        self.producer.append_table(pd.read_parquet(file))
        self.producer.append_table(table.to_batches()[0])
        self.assertEqual(self.values(), [row, dict.fromkeys(row)] * 2)

    def test_only_a_buffer_of_bytes_is_a_payload(self) -> None:
        np, pd = library("numpy"), library("pandas")
        frame = pd.DataFrame({"item": ["lamp", "desk"], "price": [40, 250]})
        for records in frame, frame.to_records(index=False), frame.price.values, np.zeros((2, 2)):
            with self.assertRaisesRegex(TypeError, "append_table"):
                self.producer.append_many(records)
        for payload in np.array(["a", None]), np.zeros((2, 2), "u1"), np.uint8(7), array.array("d", [1.5]):
            with self.assertRaises(TypeError):
                self.producer.append(payload)
        self.producer.append_many([np.array([1, 2], "u1"), memoryview(b"abc")[::2], array.array("B", [3])])
        self.assertEqual(self.values(), [b"\x01\x02", b"ac", b"\x03"])


class JsonCodecs(unittest.TestCase):
    def test_a_value_that_the_text_would_lose_is_refused(self) -> None:
        pydantic, msgspec = library("pydantic"), library("msgspec")
        login = pydantic.create_model("Login", x=(pydantic.SecretStr, ...))
        for value in (
            login(x="secret"),
            pydantic.create_model("Reading", x=(Optional[float], ...))(x=float("nan")),
            msgspec.defstruct("Reading", [("x", Optional[float])])(x=float("inf")),
        ):
            with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, 'field "x"'):
                hstreamdb.ReceivedRecord(value, codec=hstreamdb.JsonCodec(type(value)))
