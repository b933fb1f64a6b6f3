"""Tests that frames of pyarrow, pandas and polars come back as written, or are refused with the column's name."""

import datetime
import itertools
import math
import pickle
import random
import struct
import uuid
from decimal import Decimal

import hstreamdb
from seeding import SEED, seeds
from table_case import TableCase, library

UTC = datetime.timezone.utc
#: More rows than the default sample.
LATE = 20_000


def setUpModule():
    global pa
    pa = library("pyarrow")


class Generator(random.Random):
    """Generates Arrow types, each with a function that generates its values."""

    def integer(self, bits, signed=True):
        low, high = (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1) if signed else (0, 2**bits - 1)
        return self.choice([low, high, 0, self.randint(low, high), self.randint(0, 100)])

    def double(self):
        any_bits = struct.unpack("d", struct.pack("Q", self.getrandbits(64)))[0]
        return self.choice([0.0, 3.0, 0.1, 2.0**63, 5e-324, math.inf, -math.inf, math.nan, any_bits])

    def decimal(self, type):
        units = self.choice([10**type.precision - 1, 0, self.randrange(10**type.precision)])
        return Decimal("%s%de%d" % (self.choice("+-") if units else "", units, -type.scale))

    def text(self):
        return "".join(self.choices('a7 "\\$ü😀', k=self.randrange(16)))

    def key(self):
        return self.choice(
            [
                (pa.string(), self.text),
                (pa.int8(), lambda: self.integer(8)),
                (pa.int64(), lambda: self.integer(64)),
                (pa.uint64(), lambda: self.integer(64, signed=False)),
                (pa.date32(), lambda: self.randint(-700_000, 2_900_000)),
            ]
        )

    def scalar(self):
        narrow, wide = pa.decimal128(38, self.randint(0, 38)), pa.decimal256(76, self.randint(0, 76))
        return self.choice(
            [
                self.key(),
                self.key(),
                (pa.bool_(), lambda: self.random() < 0.5),
                (pa.float32(), lambda: self.choice([0.1, 2.0, math.nan])),
                (pa.float64(), self.double),
                (narrow, lambda: self.decimal(narrow)),
                (wide, lambda: self.decimal(wide)),
                (pa.binary(), lambda: self.text().encode("utf-16")),
                (pa.timestamp("ns"), lambda: self.integer(64)),
                (pa.timestamp("ns", "America/New_York"), lambda: self.integer(64)),
                (pa.timestamp("us"), lambda: self.integer(56)),
                (pa.time64("ns"), lambda: self.randrange(86_400 * 10**9)),
                (pa.duration("us"), lambda: self.integer(60)),
                (pa.month_day_nano_interval(), lambda: (self.integer(16), self.integer(16), self.integer(40) * 1000)),
            ]
        )

    def column(self, depth=2):
        kind = self.choice(["scalar", "scalar", "list", "struct", "map"]) if depth else "scalar"
        type, value = self.scalar() if kind == "scalar" else self.column(depth - 1)
        if kind == "list":
            return pa.list_(type), lambda: self.values(value, self.randrange(3))
        if kind == "struct":
            return pa.struct({"z": type, "a": pa.string()}), lambda: {"z": self.values(value, 1)[0], "a": self.text()}
        if kind == "map":
            key_type, key = self.key()
            return pa.map_(key_type, type), lambda: [(key(), each) for each in self.values(value, self.randrange(2))]
        return type, value

    def values(self, value, count):
        return [None if self.random() < 0.2 else value() for _ in range(count)]

    def table(self, column):
        columns = [column() for _ in range(12)]
        return pa.table(
            {"c%02d" % n: pa.array(self.values(value, 12), type) for n, (type, value) in enumerate(columns)}
        )


def exact(array):
    """Returns the values of an array in a form in which NaN equals itself, and times keep their nanoseconds."""

    def value(scalar):
        if not scalar.is_valid:
            return None
        if pa.types.is_struct(scalar.type):
            return {name: value(member) for name, member in scalar.items()}
        if pa.types.is_nested(scalar.type):
            return exact(scalar.values)
        return repr(scalar.value if hasattr(scalar, "value") else scalar.as_py())

    return [value(scalar) for scalar in array]


class Generated(TableCase):
    def test_pyarrow_tables_come_back_with_their_schema(self):
        for seed in seeds(20):
            generator = Generator(seed)
            table = generator.table(generator.column)
            self.new_stream()
            self.append(table, nan="keep")
            read = pa.table(self.reader(), schema=table.schema)
            read.validate(full=True)
            for name in table.column_names:
                self.assertEqual(exact(read[name]), exact(table[name]), (seed, table[name].type))

    def test_polars_frames_come_back_with_their_schema(self):
        pl = library("polars")
        for seed in seeds(10):
            generator = Generator(seed)

            def column(generator=generator):
                while True:
                    type, value = generator.column()
                    if not any(name in str(type) for name in ("decimal256", "interval", "map")):
                        return type, value

            frame = pl.from_arrow(generator.table(column))
            self.new_stream()
            self.append(frame, nan="keep")
            read = pl.DataFrame(self.reader().as_table(frame.schema))
            self.assertEqual(read.schema, frame.schema)
            # The equality of polars 2.0 also compares the unused fields of a null struct.
            for name in frame.columns:
                self.assertEqual(exact(read[name].to_arrow()), exact(frame[name].to_arrow()), (seed, name))

    def test_pandas_frames_come_back_with_their_schema(self):
        pd = library("pandas")
        for seed in seeds(5):
            generator = Generator(seed)

            def values(value, generator=generator):
                return [value(), *generator.values(value, 11)]

            def numbers(bits, generator=generator):
                return values(lambda: generator.integer(bits))

            times = pd.to_datetime(pd.array(numbers(62), "Int64"), unit="ns")
            frame = pd.DataFrame(
                {
                    "boolean": pd.array(values(lambda generator=generator: generator.random() < 0.5), "boolean"),
                    "codes": pd.Categorical([generator.integer(8) for _ in range(12)]),
                    "double": pd.array(values(generator.double), "float64"),
                    "interval": pd.interval_range(generator.integer(32), periods=12, closed="left"),
                    "local": times,
                    "long": pd.array(numbers(64), "Int64"),
                    "month": times.to_period("M"),
                    "names": pd.Categorical(values(generator.text)),
                    "span": pd.to_timedelta(pd.array(numbers(40), "Int64"), unit="us"),
                    "text": pd.array(values(generator.text), "string"),
                    "zoned": times.tz_localize("UTC").tz_convert("Asia/Kolkata"),
                },
                index=pd.Index([generator.integer(32) for _ in range(12)], name="row"),
            )
            self.new_stream()
            self.append(frame, nan="keep")
            read = pa.table(self.reader().as_table(pa.Schema.from_pandas(frame))).to_pandas()
            pd.testing.assert_frame_equal(read, frame, check_exact=True, check_categorical=False)


class ExtensionTypes(TableCase):
    def test_a_period_is_stored_as_its_text(self):
        pd, generator = library("pandas"), random.Random(SEED)
        times = pd.to_datetime([generator.randrange(-(2**62), 2**62) for _ in range(40)] + [0, -1, None])
        frequencies = "Y Y-JUN Q Q-MAR M 2M W W-WED W-SAT D h min 15min s ms us ns".split()
        frame = pd.DataFrame({name: times.to_period(name) for name in sorted(frequencies)})
        self.append(frame)
        for name, stored in pa.table(self.reader()).to_pydict().items():
            self.assertEqual(stored, [None if cell is pd.NaT else str(cell) for cell in frame[name]], name)
        read = pa.table(self.reader(), schema=pa.Schema.from_pandas(frame)).to_pandas()
        pd.testing.assert_frame_equal(read, frame)

    def test_categories_keep_their_extension_type(self):
        pd = library("pandas")
        months = pd.period_range("2026-01", periods=1, freq="M")
        self.append(pd.DataFrame({"bin": pd.cut([1], [0, 2]), "month": pd.Categorical(months)}), key="month")
        [record] = self.records()
        self.assertEqual(
            (record.key, record.value()), ("2026-01", {"bin": {"left": 0, "right": 2}, "month": "2026-01"})
        )

    def test_types_with_a_plain_meaning_are_stored(self):
        tensor = pa.ExtensionArray.from_storage(
            pa.fixed_shape_tensor(pa.int8(), [1, 2]), pa.array([[1, 2]], pa.list_(pa.int8(), 2))
        )
        numeric = pa.ExtensionArray.from_storage(pa.opaque(pa.string(), "numeric", "PostgreSQL"), pa.array(["1.5"]))
        table = pa.table({"numeric": numeric, "tensor": tensor})
        self.append(table)
        self.assertEqual(self.records()[0].value(), {"numeric": "1.5", "tensor": [1, 2]})
        self.assertEqual(pa.table(self.reader(), schema=table.schema), table)


class Refusals(TableCase):
    def test_a_private_encoding_is_refused(self):
        schema = pa.schema([pa.field("x", pa.uint32(), metadata={"ARROW:extension:name": "example.ipv4"})])
        self.assert_refused(pa.table({"x": [1]}, schema), "example.ipv4")

    def test_polars_objects_and_private_types_are_refused(self):
        pl = library("polars")
        self.assert_refused(pl.DataFrame({"x": pl.Series([uuid.UUID(int=5)], dtype=pl.Object)}), "Object column")
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, 'field "x": its type is not supported'):
            self.append(pl.DataFrame({"x": pl.Series([1], dtype=pl.Int128)}))

    def test_pandas_objects_that_would_change_are_refused(self):
        pd = library("pandas")
        noon = datetime.datetime(2026, 1, 31, 12)
        for cells, reason in [
            ([noon, noon.replace(tzinfo=UTC)], "times with a zone and times without"),
            ([noon.date(), noon], "dates and times"),
            ([noon, 1], "numbers and times"),
            ([1.5, True], "booleans and numbers"),
            (["a", b"b"], "bytes and strings"),
            ([noon.time().replace(tzinfo=UTC)], "lose its zone"),
            ([pd.Timestamp(1)], "nanoseconds"),
        ]:
            self.assert_refused(pd.DataFrame({"x": pd.Series(cells, dtype=object)}), reason)
        self.assertEqual(self.append(pd.DataFrame({"x": pd.Series(["a", None, math.nan], dtype=object)})), 3)


class NonFiniteNumbers(TableCase):
    def test_the_option_decides_the_stored_form(self):
        table = pa.table({"x": [1.5, math.nan, math.inf, -math.inf]})
        labels = [{"$numberDouble": text} for text in ("NaN", "Infinity", "-Infinity")]
        for nan, stored, read in (
            ("keep", labels, "[1.5, nan, inf, -inf]"),
            ("null", [None] * 3, "[1.5, None, None, None]"),
        ):
            self.new_stream()
            self.append(table, nan=nan, key="x")
            records = self.records()
            self.assertEqual([record.json()["x"] for record in records], [1.5, *stored])
            self.assertEqual([record.key for record in records], ["1.5", "", "", ""])
            self.assertEqual(repr(pa.table(self.reader())["x"].to_pylist()), read)
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, 'row 1: field "x".*nan="keep" or nan="null"'):
            self.append(table)
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, 'nan must be .*not "zero"'):
            self.append(table, nan="zero")


class LateValues(TableCase):
    def test_the_default_schema_holds_values_after_the_sample(self):
        table = pa.table(
            {
                "float": [0.0] * LATE + [0.5],
                "items": [[]] * LATE + [[{"a": 1}]],
                "nan": [1.0] * LATE + [math.inf],
                "text": [None] * LATE + ["late"],
                "time": pa.array([0] * LATE + [1], pa.timestamp("ns", "UTC")),
            }
        )
        self.append(table, nan="keep")
        self.assertEqual(pa.table(self.reader()), table)
        self.client.append(self.stream, {"new": True})
        self.assertEqual(pa.table(self.reader())["new"][-1].as_py(), True)
        with self.assertRaisesRegex(pa.ArrowInvalid, "inferred from the first 10000 records"):
            pa.table(self.reader().as_table(infer_records=10_000))

    def test_values_that_fit_leave_the_schema_alone(self):
        table = pa.table({"n": range(LATE + 1)})
        self.append(table[:LATE])
        self.client.append(self.stream, '{"n": %d.0, "extra": 1}' % LATE)
        self.assertEqual(pa.table(self.reader().as_table(ignore_extra=True)), table)
        # The rows that were converted for the inferred schema do not serve another one.
        reader = self.reader().as_table(ignore_extra=True)
        reader.__arrow_c_stream__()
        schema = pa.schema({"n": pa.int32()})
        self.assertEqual(pa.table(reader, schema=schema), table.cast(schema))

    def test_a_late_conflict_names_its_record(self):
        self.append(pa.table({"n": range(LATE)}))
        id = self.client.append(self.stream, {"n": "7"})
        with self.assertRaisesRegex(pa.ArrowInvalid, 'record %s: field "n": the column is Int64' % (id,)):
            pa.table(self.reader())

    def test_the_rows_before_a_late_failure_are_delivered(self):
        self.append(pa.table({"n": range(LATE)}))
        rows = 0
        with self.assertRaisesRegex(pa.ArrowInvalid, "neither structured nor"):
            self.client.append_many(self.stream, [{"n": n} for n in range(50_000)] + [b"raw"])
            for chunk in pa.RecordBatchReader.from_stream(self.reader()):
                rows += len(chunk)
        self.assertGreater(rows, 0)


class MetadataColumns(TableCase):
    def test_a_table_with_metadata_is_appended_and_read_again(self):
        self.client.append(self.stream, {"n": 1}, key="first")
        first = pa.table(self.reader().as_table(metadata=True))
        self.new_stream()
        self.append(first, key="n")
        second = pa.table(self.reader().as_table(metadata=True))
        self.assertEqual(second.schema, first.schema)
        self.assertEqual((second["@id"][0].as_py(), second["@key"][0].as_py()), (str(self.records()[0].id), "1"))
        self.assertEqual(pa.table(self.reader()).to_pylist(), first.to_pylist())


class NamedProducers(TableCase):
    def test_the_result_tells_stored_from_skipped_rows(self):
        self.new_stream(shard_count=4)
        numbers, total = itertools.count(), 0
        for rows in (100, 130, 0):
            with self.client.producer(self.stream, name="job") as producer:
                table = pa.table({"n": pa.array(itertools.islice(numbers, rows), pa.int64())})
                report = producer.append_table(table, key="n", first_sequence=5)
            stored = len(self.records()) - total
            total += stored
            self.assertEqual((report, repr(report)), (rows, str(rows)))
            for each in (report, pickle.loads(pickle.dumps(report))):
                self.assertEqual((each.stored, each.skipped), (stored, rows - stored))
                self.assertEqual(each.last_sequence, rows + 4 if rows else None)
        self.assertLess(total, 230)
        self.assertIs(type(self.append(pa.table({"n": [1]}))), int)
