"""Tests the `codec` option, and received records that are constructed or pickled."""

import enum
import pickle
import sys
import unittest
from dataclasses import dataclass, field, make_dataclass, replace
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any, Callable, Dict, FrozenSet, List, NewType, Optional, Tuple, Union
from uuid import UUID

import hstreamdb
from hstreamdb import ReceivedRecord
from hstreamdb._native import HRecord
from server_process import run
from subscription_case import SubscriptionCase, optional
from timing import HANG_SECONDS


class State(enum.Enum):
    OPEN = "open"


@dataclass(frozen=True)
class Line:
    item: str
    quantity: int = 1


@dataclass
class Tree:
    children: List["Tree"]
    depth: int = field(default=0, init=False)


#: A value of each type that all three libraries support.
FIELDS = {
    "count": (int, 3),
    "big": (int, 2**53 + 1),
    "huge": (int, 2**64 - 1),
    "ratio": (float, 3.0),
    "price": (Decimal, Decimal("12.50")),
    "long": (Decimal, Decimal("0.%s" % ("3" * 40))),
    "at": (datetime, datetime(2026, 1, 31, 13, 0, 0, 123456, timezone.utc)),
    "naive": (datetime, datetime(2026, 1, 31, 13)),
    "day": (date, date(2026, 1, 31)),
    "hour": (time, time(13, 0, 1, 500000)),
    "span": (timedelta, timedelta(hours=-1, microseconds=1)),
    "id": (UUID, UUID(int=7)),
    "blob": (bytes, b"\x00\x01"),
    "state": (State, State.OPEN),
    "pair": (Tuple[int, str], (1, "a")),
    "tags": (FrozenSet[str], frozenset("a")),
    "stock": (Dict[int, Decimal], {7: Decimal("1")}),
    "lines": (List[Line], [Line("fig", 2)]),
    "note": (Optional[str], None),
}
VALUES = {name: value for name, (_, value) in FIELDS.items()}
TYPES = [(name, hint) for name, (hint, _) in FIELDS.items()]
Order = make_dataclass("Order", TYPES)
ORDER = Order(**VALUES)


def decoded(hint, stored):
    """Reads a value that an untyped writer stored as a field of the given type."""
    record = ReceivedRecord(HRecord({"x": stored}))
    return ReceivedRecord(record, codec=make_dataclass("One", [("x", hint)])).value().x


class Conversions(unittest.TestCase):
    def assert_round_trip(self, cls):
        record = ReceivedRecord(cls(**VALUES))
        # All libraries write the same record, and so can read each other's.
        self.assertEqual(record.json(), ReceivedRecord(ORDER).json())
        value = record.value()
        self.assertIs(type(value), cls)
        for name, expected in VALUES.items():
            self.assertEqual((getattr(value, name), type(getattr(value, name))), (expected, type(expected)), name)
        self.assertEqual(str(value.price), "12.50")
        with self.assertRaisesRegex(hstreamdb.CodecError, "count") as caught:
            ReceivedRecord(ReceivedRecord(HRecord({**record.json(), "count": "many"})), codec=cls).value()
        return caught.exception.__cause__

    def test_dataclass(self):
        self.assertIsInstance(self.assert_round_trip(Order), ValueError)

    def test_pydantic(self):
        pydantic = optional("pydantic")
        fields = {name: (hint, ...) for name, hint in TYPES}
        for strict in (False, True):
            model = pydantic.create_model("Model", __config__=pydantic.ConfigDict(strict=strict), **fields)
            self.assertIsInstance(self.assert_round_trip(model), pydantic.ValidationError)

    def test_pydantic_aliases_urls_secrets_and_unions(self):
        pydantic = optional("pydantic")

        class Link(pydantic.BaseModel):
            target: pydantic.AnyUrl = pydantic.Field(alias="to")
            secret: Optional[pydantic.SecretStr] = None

        link = Link(to="https://example.com/a")
        record = ReceivedRecord(link, codec=pydantic.TypeAdapter(Union[Line, Link]))
        self.assertEqual((record.json(), record.value()), ({"to": "https://example.com/a", "secret": None}, link))
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, 'field "secret".*SecretStr'):
            ReceivedRecord(Link(to="https://example.com", secret="x"))
        self.assertEqual(decoded(Link, record.json()), link)

    def test_msgspec(self):
        msgspec = optional("msgspec")
        self.assertIsInstance(self.assert_round_trip(msgspec.defstruct("Struct", TYPES)), msgspec.ValidationError)

    def test_protobuf(self):
        duration = optional("google.protobuf.duration_pb2").Duration
        message = duration(seconds=2**60, nanos=7)
        record = ReceivedRecord(message)
        self.assertEqual((record.kind, record.payload, record.value()), ("raw", message.SerializeToString(), message))
        for payload in (b"\xff", {"seconds": 1}):
            self.assertRaises(hstreamdb.CodecError, ReceivedRecord(ReceivedRecord(payload), codec=duration).value)

    def test_a_codec_of_the_application(self):
        class Words(hstreamdb.Codec[List[str]]):
            def encode(self, value):
                return " ".join(value).encode()

            def decode(self, payload):
                return payload.decode().split()

        record = ReceivedRecord(["a", "b"], codec=Words())
        self.assertEqual((record.payload, record.value()), (b"a b", ["a", "b"]))
        for codec in (Words, str, "json"):
            self.assertRaisesRegex(TypeError, "codec: expected", ReceivedRecord, b"", codec=codec)

    def test_stored_form(self):
        stored = ReceivedRecord(replace(ORDER, at=ORDER.at.astimezone(timezone(timedelta(hours=2))))).json()
        expected = {
            "count": 3,
            "big": {"$numberLong": "9007199254740993"},
            "huge": {"$numberDecimal": "18446744073709551615"},
            "price": {"$numberDecimal": "12.50"},
            "at": {"$timestamp": "2026-01-31T13:00:00.123456Z"},
            "naive": "2026-01-31T13:00:00",
            "id": "00000000-0000-0000-0000-000000000007",
            "blob": {"$binary": {"base64": "AAE=", "subType": "00"}},
        }
        self.assertEqual({name: stored[name] for name in expected}, expected)

    def test_forms_of_untyped_writers_and_further_annotations(self):
        cases = [
            (Decimal, "1.10", Decimal("1.10")),
            (Decimal, 0.1, Decimal("0.1")),
            (datetime, "2026-01-31T13:00:00.5Z", datetime(2026, 1, 31, 13, 0, 0, 500000, timezone.utc)),
            (Union[float, int], 2, 2),
            (Union[Line, str], {"item": "fig", "unknown": 1}, Line("fig")),
            (Tuple[int, ...], [1, 2], (1, 2)),
            (NewType("Id", int), 1, 1),
            (Dict[str, Any], {"n": {"$numberLong": "1"}}, {"n": 1}),
            (List, [1], [1]),
        ]
        if sys.version_info >= (3, 10):
            from typing import Annotated, Literal

            cases += [(list[int] | None, [1], [1]), (Annotated[Literal["a", State.OPEN], 0], "open", State.OPEN)]
        for hint, stored, expected in cases:
            value = decoded(hint, stored)
            self.assertEqual((value, type(value)), (expected, type(expected)), hint)
        self.assertEqual(ReceivedRecord(ReceivedRecord('{"item": "fig"}'), codec=Line).value(), Line("fig"))
        tree = Tree([Tree([])])
        tree.depth = 1
        self.assertEqual(ReceivedRecord(tree).value(), tree)

    def test_validation_errors_name_the_field(self):
        for hint, stored, message in (
            (int, 1.5, 'field "x": the float is not a valid int'),
            (int, True, 'field "x": expected int, got bool'),
            (UUID, "7", 'field "x": the str is not a valid UUID'),
            (Optional[List[Line]], [{"item": "a"}, {}], 'field "x[1].item": the field is missing'),
            (Tuple[int, int], [1], 'field "x": expected 2 items, got 1'),
            (State, "closed", 'field "x": not a valid State'),
        ):
            with self.assertRaises(hstreamdb.CodecError) as caught:
                decoded(hint, stored)
            self.assertIn(message, str(caught.exception))
        self.assertRaisesRegex(TypeError, r"One\.x: .* not supported", decoded, Callable[[], int], 1)

    def test_encoding_errors_name_the_field(self):
        cycle = []
        cycle.append(cycle)
        for value in (float("nan"), Decimal("NaN"), Decimal("1e9999"), object(), {"$date": "2026-01-31"}, {1.5: 1}):
            with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, r'field "lines\[0\].item"'):
                ReceivedRecord(replace(ORDER, lines=[Line(value)]))
        for value, message in ((cycle, "contains itself"), ({1: 1, "1": 2}, "two keys")):
            self.assertRaisesRegex(hstreamdb.InvalidArgumentError, message, ReceivedRecord, {"x": value}, codec=dict)
        self.assertRaisesRegex(
            hstreamdb.InvalidArgumentError, "expected Line, got dict", ReceivedRecord, {}, codec=Line
        )

    def test_a_constructed_record_has_defaults_and_shows_its_outcome(self):
        record = ReceivedRecord(Line("fig"))
        shown = (record.id, record.key, record.attributes, record.delivery_count, record.outcome)
        self.assertEqual(shown, ((0, 0, 0), "", {}, 1, None))
        record.nack(timedelta(seconds=2))
        self.assertEqual(record.outcome, ("nack", 2.0))
        record.ack()
        self.assertEqual(record.outcome, ("nack", 2.0))
        other = ReceivedRecord(Line("fig"))
        other.ack()
        self.assertEqual(other.outcome, ("ack", None))
        self.assertIs(ReceivedRecord[Line], ReceivedRecord)


class Delivery(SubscriptionCase):
    def test_typed_values_reach_consumers_and_sql(self):
        name = self.subscribe()

        async def main():
            async with self.connect() as client:
                async with client.producer(name, codec=Order) as producer:
                    await producer.append_many([ORDER, ORDER])
                async with client.consumer(name, codec=Order) as consumer:
                    return (await consumer.next_batch()).values()

        self.assertEqual(run(main()), [ORDER, ORDER])
        sql = "SELECT SUM(price) AS total, MAX(big) AS big, MAX(at) AS at FROM %s WHERE id = $1 AND at > $2" % name
        rows = self.client.select(sql, [ORDER.id, ORDER.at - timedelta(microseconds=1)]).all()
        self.assertEqual(rows, [{"total": Decimal("25.00"), "big": ORDER.big, "at": ORDER.at}])

    def test_every_append_method_encodes_and_a_bad_value_appends_nothing(self):
        name, lines = self.subscribe(), [Line("fig", n) for n in range(5)]
        with self.client.producer(name, codec=Line) as producer:
            self.assertRaises(hstreamdb.InvalidArgumentError, producer.append_many, [lines[0], b"raw"])
            for index, method in enumerate((producer.append, producer.append_nowait, producer.submit)):
                method(lines[index])
            for index, method in enumerate((producer.append_many, producer.submit_many), 3):
                method([lines[index]])
        self.assertEqual([record.value() for record in self.read(name, 5, codec=Line)], lines)

    def test_an_invalid_record_skips_the_handler_and_the_retries(self):
        name, handled, failures = self.subscribe([{"item": 1}, b"\xff", {"item": "fig"}]), [], []
        with self.client.consumer(name, codec=Line) as consumer, self.assertLogs("hstreamdb.handler"):
            consumer.run_records(
                lambda record: handled.append((record.value(), record.value())) or consumer.stop(),
                on_failure=failures.append,
                retries=2,
                on_error="acknowledge",
            )
        self.assertEqual(handled, [(Line("fig"), Line("fig"))])
        self.assertEqual([(type(each.error), each.tries) for each in failures], [(hstreamdb.CodecError, 1)] * 2)
        self.client.append(name, {})
        with self.client.consumer(name, codec=Line) as consumer, self.assertLogs("hstreamdb.handler"):
            with self.assertRaisesRegex(hstreamdb.HStreamError, 'field "item": the field is missing'):
                consumer.run(lambda batch: batch.values(), retries=2, on_error="stop")
            self.assertEqual(consumer.stats.handler_failures, 1)

    def test_a_received_record_is_pickled_and_forwarded_as_it_is(self):
        name, target = self.subscribe(), self.subscribe()
        self.client.append(name, {"item": "fig", "unknown": 1}, "alice", {"tenant": "x"})
        with self.client.consumer(name, codec=Line) as consumer:
            [record] = consumer.next_batch(HANG_SECONDS)
            copy = pickle.loads(pickle.dumps(record))
            self.assertRaises(hstreamdb.InvalidArgumentError, copy.ack)
        for attribute in ("id", "key", "attributes", "payload", "kind", "publish_time_ms", "delivery_count"):
            self.assertEqual(getattr(copy, attribute), getattr(record, attribute))
        self.assertEqual(copy.value(), Line("fig"))
        with self.client.producer(target, codec=Line) as producer:
            producer.append(copy)
        [forwarded] = self.read(target, 1)
        self.assertEqual(
            (forwarded.payload, forwarded.key, forwarded.attributes), (record.payload, "alice", {"tenant": "x"})
        )
