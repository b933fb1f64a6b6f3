"""Tests Arrow columns against the shared vectors of type labels."""

import json
import pathlib

from table_case import TableCase, library

VECTORS = pathlib.Path(__file__).resolve().parents[2] / "tests" / "conformance" / "vectors" / "labels.json"


class Labels(TableCase):
    def test_inferred_columns_match_the_shared_vectors(self):
        pa = library("pyarrow")
        has_type = {
            "INTEGER": pa.types.is_int64,
            "FLOAT": pa.types.is_float64,
            "DECIMAL": pa.types.is_decimal,
            "DATE": pa.types.is_date,
            "TIME": pa.types.is_time,
            "TIMESTAMP": pa.types.is_timestamp,
            "INTERVAL": pa.types.is_duration,
            "BYTEA": pa.types.is_binary,
            "STRING": pa.types.is_string,
            "OBJECT": pa.types.is_struct,
        }
        cases = {"c%02d" % n: case for n, case in enumerate(json.loads(VECTORS.read_text("utf-8"))["cases"])}
        record = {name: case["stored"] for name, case in cases.items()}
        self.new_stream([record, json.dumps(record)])
        table = pa.table(self.reader())
        for name, case in cases.items():
            with self.subTest(stored=case["stored"]):
                self.assertTrue(has_type[case["type"]](table[name].type), table[name].type)
                if case["type"] in ("INTEGER", "STRING", "OBJECT"):
                    self.assertEqual(table[name].to_pylist(), [json.loads(case["plain"])] * 2)
