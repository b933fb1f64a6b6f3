"""Tests the conversion between records and Arrow columns, with pyarrow."""

import datetime
import json
import random
import re
import unittest
import uuid
from decimal import Decimal

import hstreamdb
from hstreamdb._native import HRecord
from seeding import SEED
from table_case import TableCase, library

UTC = datetime.timezone.utc
INSTANT = datetime.datetime(2026, 1, 31, 13, 0, 0, 123456, UTC)
ID = uuid.UUID("0a1b2c3d-4e5f-4071-8293-a4b5c6d7e8f9")


def setUpModule():
    global pa
    pa = library("pyarrow")


def stored_forms():
    """Returns an Arrow type, a value and its stored form for each case."""
    day, noon = datetime.date(1969, 12, 31), datetime.time(12, 0, 1)
    binary = {"$binary": {"base64": "AAE=", "subType": "00"}}
    long_text = "ü" * 40
    return [
        (pa.null(), None, None),
        (pa.bool_(), True, True),
        (pa.int8(), -128, -128),
        (pa.uint16(), 65535, 65535),
        (pa.int32(), -(2**31), -(2**31)),
        (pa.int64(), 2**53 - 1, 2**53 - 1),
        (pa.int64(), -(2**53), {"$numberLong": "-9007199254740992"}),
        (pa.uint64(), 2**63 - 1, {"$numberLong": "9223372036854775807"}),
        (pa.uint64(), 2**64 - 1, {"$numberDecimal": "18446744073709551615"}),
        (pa.float32(), 0.25, 0.25),
        (pa.float64(), 3.0, 3),
        (pa.float64(), 1e19, 1e19),
        (pa.float64(), -1e300, -1e300),
        (pa.decimal32(4, 2), Decimal("12.50"), {"$numberDecimal": "12.50"}),
        (pa.decimal64(10, 3), Decimal("-0.005"), {"$numberDecimal": "-0.005"}),
        (pa.decimal128(38, 0), Decimal("9" * 38), {"$numberDecimal": "9" * 38}),
        (pa.decimal128(5, -2), Decimal("1200"), {"$numberDecimal": "1200"}),
        (pa.string(), "", ""),
        (pa.large_string(), long_text, long_text),
        (pa.string_view(), long_text, long_text),
        (pa.string_view(), "short", "short"),
        (pa.dictionary(pa.int8(), pa.string()), "red", "red"),
        (pa.binary(), b"\0\1", binary),
        (pa.binary_view(), b"\0\1", binary),
        (pa.binary(2), b"\0\1", binary),
        (pa.uuid(), ID.bytes, str(ID)),
        (pa.date32(), day, {"$date": "1969-12-31"}),
        (pa.date64(), day, {"$date": "1969-12-31"}),
        (pa.time32("s"), noon, {"$time": "12:00:01"}),
        (pa.time64("ns"), 1, {"$time": "00:00:00.000000001"}),
        (pa.timestamp("us", "Europe/Vienna"), INSTANT, {"$timestamp": "2026-01-31T13:00:00.123456Z"}),
        (pa.timestamp("ns", "UTC"), -1, {"$timestamp": "1969-12-31T23:59:59.999999999Z"}),
        (pa.timestamp("s", "UTC"), 253402300800, {"$timestamp": "+10000-01-01T00:00:00Z"}),
        (pa.timestamp("ms"), 1500, "1970-01-01T00:00:01.500"),
        (pa.duration("ms"), -1500, {"$interval": "PT-1.5S"}),
        (pa.duration("us"), 1, {"$interval": "PT0.000001S"}),
        (pa.month_day_nano_interval(), (-14, 3, -4000), {"$interval": "P-1Y-2M3DT-0.000004S"}),
        (pa.list_(pa.int64()), [1, None], [1, None]),
        (pa.large_list(pa.list_(pa.string())), [[], ["a"]], [[], ["a"]]),
        (pa.list_(pa.float32(), 2), [0.5, 1.5], [0.5, 1.5]),
        (pa.map_(pa.string(), pa.int64()), [("a", 1), ("b", None)], {"a": 1, "b": None}),
        (pa.map_(pa.int64(), pa.bool_()), [(-1, True), (2**60, False)], {"-1": True, str(2**60): False}),
        (pa.bool8(), 1, True),
        (pa.struct([("z", pa.date32()), ("a", pa.int8())]), {"z": day, "a": 1}, {"z": {"$date": "1969-12-31"}, "a": 1}),
    ]


class RoundTrip(TableCase):
    def test_every_type_is_stored_in_its_form_and_read_back(self):
        cases = stored_forms()
        # A slice has an offset in every array.
        columns = {"c%02d" % n: pa.array([value, None, value], type) for n, (type, value, _) in enumerate(cases)}
        table = pa.table(columns).slice(1)
        self.assertEqual(self.append(table), 2)
        nulls, values = [record.json() for record in self.records()]
        self.assertEqual(nulls, dict.fromkeys(columns))
        self.assertEqual(list(values.values()), [stored for _, _, stored in cases])
        self.client.append_many(self.stream, [json.dumps(nulls), json.dumps(values)])
        read = pa.table(self.reader().as_table(table.schema))
        read.validate(full=True)
        for name in columns:
            self.assertEqual(read[name], pa.concat_tables([table, table])[name], table[name].type)

    def test_other_layouts_are_stored_as_their_values(self):
        table = pa.table(
            {
                "codes": pa.array([7, None, 7]).dictionary_encode(),
                "empty": pa.array([None] * 3, pa.dictionary(pa.int8(), pa.string())),
                "half": pa.array([0.5, None, 2.0], pa.float32()).cast(pa.float16()),
                "runs": pa.RunEndEncodedArray.from_arrays([2, 3], ["a", None]),
                "views": pa.array([[1], [2, 3], None], pa.list_view(pa.int8())),
                "wide": pa.array([None, Decimal("1" * 50 + ".5"), None], pa.decimal256(60, 1)),
            }
        )
        self.append(table.slice(1))
        wide = {"$numberDecimal": "1" * 50 + ".5"}
        expected = [[None, None, None, "a", [2, 3], wide], [7, None, 2, None, None, None]]
        self.assertEqual([list(record.json().values()) for record in self.records()], expected)

    def test_sql_reads_the_appended_types(self):
        self.append(pa.table({"t": [INSTANT], "price": [Decimal("12.50")], "big": [2**53 + 1]}))
        sql = "SELECT price * 2 AS twice, big + 2 AS big, t + INTERVAL '1' DAY AS next, 1e0 AS one FROM " + self.stream
        table = pa.table(self.client.select(sql))
        row = {"twice": Decimal("25.00"), "big": 2**53 + 3, "next": INSTANT + datetime.timedelta(1), "one": 1.0}
        self.assertEqual((table.column_names, table.to_pylist()), (list(row), [row]))

    def test_random_records_are_read_alike_from_both_encodings(self):
        generator = random.Random(SEED)

        def value(name):
            if generator.random() < 0.2:
                return None
            if name.startswith("list_"):
                return [value(name[5:]) for _ in range(generator.randrange(3))]
            text = "".join(generator.choices('a"\\\n$ü😀\0', k=generator.randrange(20)))
            scalars = {"int": generator.randrange(-(2**53), 2**53), "float": generator.expovariate(1e-5), 'te"xt': text}
            return scalars[name] if name in scalars else record(["int", 'te"xt', "list_float"])

        def record(names):
            return {name: value(name) for name in generator.sample(names, generator.randrange(len(names) + 1))}

        records = [record(["int", "float", 'te"xt', "object", "list_object", "list_list_int"]) for _ in range(500)]
        for encode in (dict, json.dumps, lambda each: json.dumps(each, ensure_ascii=False, indent=1)):
            self.new_stream([encode(each) for each in records])
            table = pa.table(self.reader())
            table.validate(full=True)
            self.assertEqual(table.to_pylist(), pa.Table.from_pylist(records, table.schema).to_pylist())
            self.assertEqual(table.num_columns, 6)


class Inference(TableCase):
    def test_types_widen_to_hold_the_sample(self):
        instant, nanos = {"$timestamp": "2026-01-31T13:00:00Z"}, {"$timestamp": "2026-01-31T13:00:00.000000001Z"}
        cases = [
            ([1, {"$numberLong": "9007199254740993"}], pa.int64()),
            ([1, 1.5], pa.float64()),
            ([{"$numberDouble": "NaN"}, 1], pa.float64()),
            ([1, {"$numberDecimal": "1.50"}], pa.decimal128(38, 2)),
            ([0.125, {"$numberDecimal": "1.50"}], pa.decimal128(38, 18)),
            ([{"$numberDecimal": "1.50"}, 0.125], pa.decimal128(38, 18)),
            ([None, None], pa.null()),
            ([instant, None], pa.timestamp("us", "UTC")),
            ([instant, nanos], pa.timestamp("ns", "UTC")),
            (["2026-01-31T13:00:00", None], pa.string()),
            ([{"$timestamp": "2026-01-31 10:00:00"}, None], pa.string()),
            ([{"$date": "2026-01-31"}, None], pa.date32()),
            ([{"$date": "2026-01-31T00:00:00Z"}, None], pa.struct([("$date", pa.string())])),
            ([{"$time": "13:00:00"}, None], pa.time64("us")),
            ([{"$interval": "P1D"}, None], pa.duration("us")),
            ([{"$interval": "P1D"}, {"$interval": "P1M"}], pa.month_day_nano_interval()),
            ([{"$binary": {"base64": "AAE="}}, None], pa.binary()),
            ([[], [True]], pa.list_(pa.bool_())),
            ([{"a": 1}, {"b": "x"}], pa.struct([("a", pa.int64()), ("b", pa.string())])),
            ([{"$numberLong": 7}, None], pa.struct([("$numberLong", pa.int64())])),
        ]
        self.new_stream([{"c%02d" % n: values[row] for n, (values, _) in enumerate(cases)} for row in (0, 1)])
        self.assertEqual(pa.table(self.reader()).schema.types, [type for _, type in cases])

    def test_json_numbers_keep_their_digits(self):
        self.new_stream(['{"huge": 123456789012345678901234567890, "wei": 1.000000000000000001, "n": 1e3}'])
        self.assertEqual(pa.table(self.reader())["huge"][0].as_py(), Decimal("123456789012345678901234567890"))
        schema = pa.schema({"wei": pa.decimal128(38, 18), "n": pa.int16()})
        table = pa.table(self.reader().as_table(schema, ignore_extra=True))
        self.assertEqual(table.to_pylist(), [{"wei": Decimal("1.000000000000000001"), "n": 1000}])

    def test_a_conflict_in_the_sample_loses_no_record(self):
        ids = self.new_stream([{"a": {"b": [1]}}, {"a": {"b": [2, "x", {"c": {"$numberDecimal": "1.50"}}]}}])
        reader = self.reader()
        message = 'record %s: field "a.b[1]": the value is a string, but an earlier one was an integer' % (ids[1],)
        with self.assertRaisesRegex(hstreamdb.CodecError, re.escape(message)):
            pa.table(reader)
        table = pa.table(reader.as_table(pa.schema({"a": pa.json_()})))
        self.assertEqual(table["a"].to_pylist(), ['{"b":[1]}', '{"b":[2,"x",{"c":1.50}]}'])

    def test_a_record_after_the_sample_must_fit(self):
        for late, reason in (({"n": 1.5}, '"n": the column is Int64'), ({"m": 1}, '"m": the schema has no such field')):
            ids = self.new_stream([{"n": 1}, {"n": 2}, late])
            message = "record %s: field %s.* inferred from the first 2 records" % (ids[2], reason)
            with self.assertRaisesRegex(pa.ArrowInvalid, message):
                pa.table(self.reader().as_table(infer_records=2))
            self.assertEqual(pa.table(self.reader().as_table(infer_records=None)).num_rows, 3)

    def test_too_many_field_names_require_a_map_column(self):
        self.new_stream([{"votes": {"user-%d" % n: n}} for n in range(2000)])
        with self.assertRaisesRegex(hstreamdb.CodecError, "more than 2000 different fields"):
            pa.table(self.reader())
        table = pa.table(self.reader(), schema=pa.schema({"votes": pa.map_(pa.string(), pa.int64())}))
        self.assertEqual(table["votes"][1999].as_py(), [("user-1999", 1999)])

    def test_an_empty_result_has_its_known_columns(self):
        self.assertEqual(pa.table(self.reader()).to_pydict(), {"@id": []})
        self.assertEqual(pa.table(self.reader().as_table(metadata=True)).column_names, ["@id", "@key", "@time"])
        self.assertEqual(pa.table(self.reader().as_table(pa.schema({"n": pa.int8()}))).schema.types, [pa.int8()])
        self.assertEqual(pa.table(self.client.select("SELECT b, a FROM " + self.stream)).column_names, ["b", "a"])


class GivenSchema(TableCase):
    def test_typed_columns_take_plain_values(self):
        cases = [
            (pa.timestamp("us", "UTC"), "2026-01-31T14:00:00.123456+01:00", INSTANT),
            (pa.timestamp("s"), "2026-01-31 13:00:00", datetime.datetime(2026, 1, 31, 13)),
            (pa.date32(), "2026-01-31", INSTANT.date()),
            (pa.date32(), "2026-01-31T00:00:00.000Z", INSTANT.date()),
            (pa.date32(), {"$timestamp": "2026-01-31T00:00:00Z"}, INSTANT.date()),
            (pa.uint64(), str(2**64 - 1), 2**64 - 1),
            (pa.decimal128(5, 2), "12.5", Decimal("12.50")),
            (pa.decimal128(5, 2), 0.1, Decimal("0.10")),
            (pa.float64(), {"$numberDecimal": "12.10"}, 12.1),
            (pa.duration("s"), {"$interval": "P1DT1S"}, datetime.timedelta(1, 1)),
        ]
        self.new_stream([{"%02d" % n: value for n, (_, value, _) in enumerate(cases)}])
        table = pa.table(self.reader(), schema=pa.schema({"%02d" % n: case[0] for n, case in enumerate(cases)}))
        self.assertEqual(list(table.to_pylist()[0].values()), [expected for _, _, expected in cases])

    def test_a_value_is_never_changed_to_fit(self):
        for type, value, reason in [
            (pa.int8(), 128, "an integer that does not fit exactly"),
            (pa.uint64(), -1, "an integer that does not fit exactly"),
            (pa.int64(), 1.5, "a float that does not fit exactly"),
            (pa.int64(), "01", "a string that has the wrong format"),
            (pa.date32(), {"$timestamp": "2026-01-31T13:00:00Z"}, "a timestamp that is not at midnight UTC"),
            (pa.float16(), 1e6, "an integer that does not fit exactly"),
            (pa.decimal256(50, 2), "1e48", "a string that does not fit exactly"),
            (pa.decimal256(50, 2), 0.125, "a float that does not fit exactly"),
            (pa.string(), 1, "an integer"),
            (pa.bool_(), 1, "an integer"),
            (pa.null(), 1, "an integer"),
            (pa.float64(), {"$numberLong": "9007199254740993"}, "an integer that does not fit exactly"),
            (pa.float32(), 1e300, "a float that does not fit exactly"),
            (pa.decimal128(5, 2), 0.125, "a float that does not fit exactly"),
            (pa.decimal128(5, 2), 1000, "an integer that does not fit exactly"),
            (pa.decimal128(5, 2), "1e2147483647", "a string that does not fit exactly"),
            (pa.decimal128(5, 2), "1.2.3", "a string that has the wrong format"),
            (pa.timestamp("s", "UTC"), "2026-01-31T13:00:00.5Z", "a string that does not fit exactly"),
            (pa.timestamp("ns", "UTC"), "3026-01-31T13:00:00Z", "a string that does not fit exactly"),
            (pa.timestamp("s", "UTC"), "2026-01-31T13:00:00", "a string that has no time zone"),
            (pa.timestamp("s"), {"$timestamp": "2026-01-31T13:00:00Z"}, "a timestamp that has a time zone"),
            (pa.duration("s"), {"$interval": "P1M"}, "an interval that has months"),
            (pa.duration("ns"), "PT0.0000001S", "a string that does not fit exactly"),
            (pa.uuid(), "0a1b2c3d", "a string that has the wrong format"),
            (pa.binary(3), {"$binary": {"base64": "AAE="}}, "a binary value that has another length"),
            (pa.list_(pa.int8(), 2), [1], "a list that has another length"),
        ]:
            with self.subTest(type=type, value=value):
                id = self.client.append(self.stream, HRecord({"x": value}))
                reader = self.client.single_shard_reader(self.stream, from_=id, until="latest")
                message = 'record %s: field "x": the column is .*, but the value is %s' % (id, reason)
                with self.assertRaisesRegex(pa.ArrowInvalid, message):
                    pa.table(reader, schema=pa.schema({"x": type}))

    def test_invalid_row_error_names_the_record_and_reason(self):
        schema = pa.schema([pa.field("x", pa.int64(), nullable=False)])
        for record, reason in [
            (b"\xff", "neither structured nor a JSON object"),
            ("[1]", "neither structured nor a JSON object"),
            ('{"x": 1} 2', "neither structured nor a JSON object"),
            ('{"x": 1e999}', "beyond the range of a float"),
            ('{"x": %s}' % ("[" * 5000 + "]" * 5000), "nested too deeply"),
            ('{"x": 1, "x": 2}', 'field "x": the record has several fields with this name'),
            ('{"x": 1, "\\u0000": 2}', "the schema has no such field"),
            ({}, 'field "x": the value is null or missing'),
        ]:
            ids = self.new_stream([{"x": 1}, record])
            with self.assertRaisesRegex(pa.ArrowInvalid, "record %s: .*%s" % (ids[1], reason)):
                pa.table(self.reader(), schema=schema)

    def test_extra_fields_are_skipped_on_request(self):
        self.new_stream([{"a": [{"b": [1, 2]}, 3], "m": {"extra": {}, "kept": 1}, "z": 2}])
        schema = pa.schema({"z": pa.int8(), "m": pa.struct({"kept": pa.int8()}), "absent": pa.string()})
        table = pa.table(self.reader().as_table(schema, ignore_extra=True))
        self.assertEqual(table.to_pylist(), [{"z": 2, "m": {"kept": 1}, "absent": None}])

    def test_unusable_settings_are_refused(self):
        for schema, reason in [
            (pa.schema({"a": pa.struct({"b": pa.list_view(pa.int8())})}), 'field "a.b": records cannot be read as'),
            (pa.schema([("a", pa.int8()), ("a", pa.int8())]), 'field "a": several columns'),
        ]:
            with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, reason):
                self.reader().as_table(schema)
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "infer_records"):
            self.reader().as_table(infer_records=0)
        for schema in ({"a": int}, pa.int8()):
            with self.assertRaisesRegex(TypeError, "expected an Arrow schema"):
                self.reader().as_table(schema)

    def test_metadata_columns_equal_those_of_sql(self):
        self.client.append_many(self.stream, [{"n": 1}, {"n": 2}], ["a", None])
        table = pa.table(self.reader().as_table(metadata=True))
        records = self.records()
        self.assertEqual(table.column_names, ["n", "@id", "@key", "@time"])
        self.assertEqual(table["@id"].to_pylist(), [str(record.id) for record in records])
        self.assertEqual(table["@key"].to_pylist(), ["a", ""])
        rows = self.client.select("SELECT @time AS t FROM " + self.stream).all()
        self.assertEqual(table["@time"].to_pylist(), [row["t"] for row in rows])


class Appending(TableCase):
    def test_keys_come_from_a_column(self):
        columns = [
            pa.array(["a", None]),
            pa.array(["b"]).dictionary_encode(),
            pa.array([7, 2**60 + 1]),
            pa.array([7.0, 1.5, 1e20]),
            pa.array([ID.bytes], pa.uuid()),
            pa.array([INSTANT.date()]),
        ]
        for column in columns:
            self.append(pa.table({"k": column}), key="k")
        expected = ["a", "", "b", "7", str(2**60 + 1), "7", "1.5", "1" + "0" * 20, str(ID), "2026-01-31"]
        self.assertEqual([record.key for record in self.records()], expected)

    def test_unusable_columns_are_refused_before_any_row(self):
        union = pa.UnionArray.from_sparse(pa.array([0], pa.int8()), [pa.array([1])])
        for table, key, reason in [
            (pa.table({"a": [1]}), "b", 'field "b": the key is not a column'),
            (pa.table({"a": [[1]]}), "a", 'field "a": a key cannot be List'),
            (pa.table([[1], [2]], names=["a", "a"]), None, 'field "a": several columns'),
            (pa.table({"a": union}), None, 'field "a": a record cannot store Union'),
            (pa.table({"a": pa.array([[(1, 1)]], pa.map_(pa.float64(), pa.int8()))}), None, "keys of a map"),
            (pa.chunked_array([[1]]), None, "the table cannot be read"),
        ]:
            with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, reason):
                self.append(table, key=key)
        self.assertEqual(self.records(), [])

    def test_an_invalid_value_ends_the_append_at_its_row(self):
        deep = [1]
        for _ in range(30):
            deep = [deep]
        for column, reason in [
            (pa.array([None, [1.0, float("nan")], None]), r'"x\[1\]": a record cannot store NaN'),
            (pa.array([None, 1, None], pa.duration("ns")), '"x": .* whole microseconds'),
            (pa.array([None, 2**62, None], pa.timestamp("s")), '"x": the value is out of range'),
            (pa.array([None, [("a", 1), ("a", 2)], None], pa.map_(pa.string(), pa.int8())), '"x.a": the map has'),
            (pa.array([None, deep, None]), '"x.*nested too deeply'),
        ]:
            self.new_stream()
            with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "row 1: field " + reason) as caught:
                self.append(pa.table({"x": column}))
            [(start, end, _)] = caught.exception.errors
            self.assertEqual(len(column[start:end]), 2)
            self.assertEqual([record.value() for record in self.records()], [{"x": None}])

    def test_failed_rows_are_listed(self):
        texts = ["a"] * 12_000 + ["x" * (3 << 20)] + ["b"] * 5
        with self.assertRaises(hstreamdb.InvalidArgumentError) as caught:
            self.append(pa.table({"n": range(len(texts)), "text": texts}))
        failed = {n for start, end, _ in caught.exception.errors for n in range(len(texts))[start:end]}
        self.assertIn(12_000, failed)
        self.assertTrue(caught.exception.may_have_been_applied)
        self.assertEqual(pa.table(self.reader())["n"].to_pylist(), sorted(set(range(len(texts))) - failed))

    def test_a_failure_of_the_source_is_reported(self):
        batch = pa.record_batch({"n": [1, 2]})

        def batches():
            yield batch
            raise OSError("the disk is gone")

        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "row 2 cannot be read: .*the disk is gone"):
            self.append(pa.RecordBatchReader.from_batches(batch.schema, batches()))
        self.assertEqual(len(self.records()), 2)


if __name__ == "__main__":
    unittest.main()
