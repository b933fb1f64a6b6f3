"""Tests native values in plain records, keys and results, and that a returned value can be stored and found."""

import copy
import enum
import pickle
import unittest
from dataclasses import make_dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any, Union
from uuid import UUID

import hstreamdb
from hstreamdb import ReceivedRecord
from hstreamdb._native import HRecord
from server_process import run
from subscription_case import SubscriptionCase, optional
from table_case import library
from test_models import Closed, Created
from test_structured import python_calls
from timing import HANG_SECONDS

Level = enum.Enum("Level", "LOW HIGH")
NATIVE = {
    "at": datetime(2026, 1, 31, 13, 0, 0, 123456, timezone.utc),
    "big": 2**53 + 1,
    "blob": b"\xff",
    "day": date(2026, 1, 31),
    "hour": time(13),
    "huge": 2**64 - 1,
    "lines": [{"price": Decimal("12.50")}],
    "span": timedelta(hours=-1),
}
#: The values that Python's classes cannot hold.
INEXACT = {
    "far": {"$date": "+10000-01-01"},
    "months": {"$interval": "P1M2D"},
    "nanos": {"$timestamp": "2026-01-31T13:00:00.123456789Z"},
    "tick": {"$time": "13:00:00.000000001"},
}


def stored(value):
    return ReceivedRecord({"x": value}).json()["x"]


class PlainRecords(unittest.TestCase):
    def test_native_values_have_the_form_of_a_codec(self):
        record = ReceivedRecord(NATIVE)
        self.assertEqual(record.payload, ReceivedRecord(NATIVE, codec=dict).payload)
        self.assertEqual(record.json()["lines"], [{"price": {"$numberDecimal": "12.50"}}])
        self.assertEqual(record.value(), NATIVE)
        self.assertEqual(repr(record.value()), repr(record.row()))
        self.assertEqual(ReceivedRecord(b"a").value(), b"a")

    def test_the_argument_native_must_be_true(self) -> None:
        self.assertEqual(ReceivedRecord(NATIVE, native=True).value(), NATIVE)
        self.assertRaisesRegex(TypeError, "always native", ReceivedRecord, NATIVE, native=False)

    def test_other_values(self):
        for value, expected in [
            (2**63, {"$numberDecimal": str(2**63)}),
            (10**22, {"$numberDecimal": str(10**22)}),
            (UUID(int=255), "00000000-0000-0000-0000-0000000000ff"),
            (datetime(2026, 1, 31, 13), "2026-01-31T13:00:00"),
            (datetime(2026, 1, 1, tzinfo=timezone(timedelta(hours=1))), {"$timestamp": "2025-12-31T23:00:00Z"}),
            ({date(2026, 1, 31): Level.HIGH, Level.LOW: {Created(1)}}, {"2026-01-31": 2, "1": [{"id": 1}]}),
        ]:
            self.assertEqual(stored(value), expected)

    def test_a_value_that_its_class_cannot_hold_keeps_its_stored_form(self):
        values = ReceivedRecord(HRecord(INEXACT)).value()
        self.assertEqual((values["months"], values["nanos"]), ("P1M2D", NATIVE["at"]))
        for each in values, copy.deepcopy(values), pickle.loads(pickle.dumps(values)):
            self.assertEqual(ReceivedRecord(each).json(), INEXACT)
        cls = make_dataclass("Inexact", [("far", Any), ("months", str), ("nanos", datetime), ("tick", time)])
        self.assertEqual(ReceivedRecord(ReceivedRecord(cls(**values)).value()).json(), INEXACT)
        self.assertEqual(stored(values["nanos"] + timedelta(1)), {"$timestamp": "2026-02-01T13:00:00.123456Z"})

    def test_scalars_of_numpy_and_pandas(self):
        np, pd = optional("numpy"), optional("pandas")
        at = pd.Timestamp(INEXACT["nanos"]["$timestamp"]).tz_convert("America/New_York")
        for value, expected in [
            (np.int64(2**53 + 1), {"$numberLong": "9007199254740993"}),
            ([np.bool_(True), np.float32(0.5), np.str_("a"), np.arange(2)], [True, 0.5, "a", [0, 1]]),
            (np.datetime64("2026-01-31"), {"$date": "2026-01-31"}),
            (np.datetime64("2026-01-31T13:00:00", "ns"), "2026-01-31T13:00:00"),
            (np.datetime64("2026-01-31T13:00:00.000000001"), "2026-01-31T13:00:00.000000001"),
            (
                [np.timedelta64(1000, "ns"), pd.Timedelta(hours=1)],
                [{"$interval": "PT0.000001S"}, {"$interval": "PT1H"}],
            ),
            ([pd.NA, pd.NaT, np.datetime64("NaT", "ns")], [None] * 3),
            (at, INEXACT["nanos"]),
        ]:
            self.assertEqual(repr(stored(value)), repr(expected))
        for value in pd.Timedelta(1), np.timedelta64(1, "ns"):
            self.assertRaisesRegex(hstreamdb.InvalidArgumentError, 'field "x": .*nanoseconds', stored, value)
        cls = make_dataclass("Event", [("at", datetime), ("n", int)])
        self.assertEqual(ReceivedRecord(cls(at, np.int8(1))).json(), {"at": INEXACT["nanos"], "n": 1})


class WithServer(SubscriptionCase):
    def test_every_read_returns_the_same_native_values(self) -> None:
        name = self.subscribe()
        client = self.client
        sql = f"SELECT * FROM {name}"
        shard = client.append(name, NATIVE).shard_id
        records = [next(client.stream_reader(name).records()), ReceivedRecord(NATIVE)]
        with client.polled_reader(name, shard, from_="earliest") as polled:
            batches = [*polled.read(), client.stream_reader(name).next_batch()]
        with client.consumer(name) as consumer:
            batches.append(consumer.next_batch(HANG_SECONDS))
            batches[-1].nack(0)
            consumer.run_records(records.append, until_caught_up=True)
        records += [pickle.loads(pickle.dumps(records[0])), *batches[0]]

        async def awaited() -> Any:
            async with self.connect() as client:
                return await client.execute(sql)

        values = [value for record in records for value in (record.value(), record.row())]
        values += [value for batch in batches for value in batch.values() + batch.rows()]
        values += [*client.execute(sql), *client.select(sql), *run(awaited())]
        values += client.query(sql + " EMIT CHANGES LIMIT 1 WITH (START = EARLIEST)")
        # An integer beyond 64 signed bits is stored as a decimal.
        expected = {**NATIVE, "huge": Decimal(NATIVE["huge"])}
        self.assertEqual(list(map(repr, values)), [repr(expected)] * 20)

        client.execute(f"CREATE TABLE {name}_t (day DATE PRIMARY KEY)")
        returned = client.execute(f"INSERT INTO {name}_t VALUES ('2027-01-02') RETURNING day")
        self.assertEqual(returned, [{"day": date(2027, 1, 2)}])

    def test_a_returned_value_finds_its_record(self):
        inexact = ReceivedRecord(HRecord({**INEXACT, "long": {"$interval": "PT36H"}})).value()
        fields = {**NATIVE, **inexact, "level": Level.HIGH, "model": Created(1)}
        del fields["far"]
        name = self.subscribe([fields])
        [row] = self.client.select("SELECT * FROM %s" % name).all()
        for field, value in [*row.items(), ("level", Level.HIGH), ("model", Created(1))]:
            found = self.client.select("SELECT COUNT(*) AS n FROM %s WHERE `%s` = $1" % (name, field), [value]).all()
            self.assertEqual(found, [{"n": 1}], field)

    def test_the_client_appends_models(self):
        name, codec = self.subscribe(), Union[Created, Closed]
        self.client.append(name, Created(1))
        self.client.append_many(name, [Created(2)])
        self.client.append(name, Closed(3), codec=codec)
        self.client.append_many(name, iter([Created(4), Closed(5)]), codec=codec)
        self.assertRaisesRegex(
            hstreamdb.InvalidArgumentError, "expected Created", self.client.append_many, name, [Created(1), Closed(1)]
        )
        records = self.read(name, 5, codec=codec)
        self.assertEqual([record.json() for record in records[:2]], [{"id": 1}, {"id": 2}])
        self.assertEqual([record.value() for record in records[2:]], [Closed(3), Created(4), Closed(5)])
        rows = self.client.select("SELECT id FROM %s WHERE type = 'Closed'" % name).all()
        self.assertEqual(rows, [{"id": 3}, {"id": 5}])

    def test_a_simple_model_is_appended_without_python_code(self):
        with self.client.producer(self.subscribe(), codec=Union[Created, Closed]) as producer:
            values = [Created(1), Closed(2)] * 50
            producer.append_many(values)
            self.assertEqual(python_calls(lambda: producer.append_many(values)), 0)

    def test_integers_and_uuids_are_keys(self):
        name, id = self.subscribe(), UUID(int=255)
        with self.client.producer(name) as producer:
            self.client.append(name, b"", -7)
            producer.append(b"", id)
            producer.append_many([b""] * 3, [2**64, id, None])
            producer.append_many([b""] * 2, 7)
            producer.flush_key(7)
            for key in True, 1.5, b"a":
                self.assertRaisesRegex(TypeError, "key: expected", producer.append, b"", key)
                self.assertRaisesRegex(TypeError, "key: expected", producer.append_many, [b""], key)
        keys = [record.key for record in self.read(name, 7)]
        self.assertEqual(keys, ["-7", str(id), str(2**64), str(id), "", "7", "7"])
        with self.client.key_reader(name, -7) as reader:
            self.assertEqual(reader.next_batch().keys, ["-7"])

    def test_a_table_has_the_same_keys(self):
        pa, name, keys = library("pyarrow"), self.subscribe(), [2**53 + 1, UUID(int=255)]
        with self.client.producer(name) as producer:
            producer.append_table(pa.table({"k": keys[:1]}), key="k")
            producer.append_table(pa.table({"k": pa.array([keys[1].bytes], pa.uuid())}), key="k")
            producer.append_many([b"", b""], keys)
        self.assertEqual([record.key for record in self.read(name, 4)], [str(key) for key in keys] * 2)
