"""Compares the direct conversion of dicts with the general one, and counts its cost per record."""

import collections
import enum
import json
import random
import struct
import sys
import tracemalloc
import unittest
from typing import Any, Callable, Dict, List

import hstreamdb
from hstreamdb._native import HRecord
from seeding import SEED
from test_values import WithStream

NAMES = ["", "a", "b", "ab", "id", "é", "\uffff", "\U0001f600", "a\0", 'q"\\', "n" * 200]
SCALARS = [None, True, False, 0, -1, 2**53, -(2**53), 2**63, -(2**63), 0.0, -0.0, 3.0, 1e22, 5e-324, 2.0**63, *NAMES]
ORDER = {"id": 7, "user": "user-7", "item": "item-7", "price": 0.075, "quantity": 1, "paid": False}


def random_value(source: random.Random, depth: int) -> Any:
    kind = source.randrange(6 if depth else 3)
    if kind == 0:
        number = struct.unpack("d", struct.pack("Q", source.getrandbits(64)))[0]
        return number if number - number == 0 else source.randrange(-(2**53), 2**53)
    if kind < 3:
        return source.choice(SCALARS)
    if kind == 3:
        return random_dict(source, depth - 1)
    items = [random_value(source, depth - 1) for _ in range(source.randrange(4))]
    return items if kind == 4 else tuple(items)


def random_dict(source: random.Random, depth: int) -> Dict[str, Any]:
    return {name: random_value(source, depth) for name in source.sample(NAMES, source.randrange(9))}


def as_stored(value: Any) -> Any:
    """The value as it is read back: fields sorted, tuples as lists, and whole numbers of 64 bits as integers."""
    if isinstance(value, dict):
        return {name: as_stored(value[name]) for name in sorted(value)}
    if isinstance(value, (list, tuple)):
        return [as_stored(item) for item in value]
    if isinstance(value, float) and value.is_integer() and -(2**63) <= value < 2**64 and repr(value) != "-0.0":
        return int(value)
    return value


def encode(value: Dict[Any, Any]) -> bytes:
    return bytes(HRecord(value))


def decode(payload: bytes) -> Any:
    return hstreamdb.ReceivedRecord(HRecord(payload)).json()


def on_general_path(value: Dict[Any, Any]) -> bytes:
    """A subclass of `dict` is not converted directly."""
    return encode(collections.OrderedDict(value))


def python_calls(work: Callable[[], Any]) -> int:
    """Counts the calls of Python functions within `work`."""
    events: List[str] = []
    sys.setprofile(lambda _frame, event, _argument: events.append(event))
    try:
        work()
    finally:
        sys.setprofile(None)
    return events.count("call") - 1


class Conversion(unittest.TestCase):
    def test_random_dicts_give_the_same_bytes_and_values_on_both_paths(self) -> None:
        source = random.Random(SEED)
        for _ in range(1000):
            value = random_dict(source, 3)
            encoded = encode(value)
            self.assertEqual(encoded, on_general_path(value), value)
            self.assertEqual(repr(decode(encoded)), repr(as_stored(value)))

    def test_dicts_with_the_same_fields_share_no_values(self) -> None:
        values = [{**ORDER, "id": n, name: [n]} for name in ("x", "y", "x") for n in range(4)]
        decoded = [decode(encode(value)) for value in values]
        self.assertEqual(repr(decoded), repr(as_stored(values)))
        decoded[-1].clear()
        self.assertEqual(decode(encode(values[-1])), values[-1])

    def test_more_names_than_the_cache_holds_come_back(self) -> None:
        value = {"field-%d" % n: n for n in range(5000)}
        for _ in range(3):
            self.assertEqual(decode(encode(value)), value)

    def test_subclasses_and_other_keys_are_converted_as_json_does(self) -> None:
        level = enum.IntEnum("Level", "LOW HIGH")
        value = {"a": {1: level.HIGH, None: collections.Counter("xx")}, 2.5: True}
        self.assertEqual(decode(encode(value)), json.loads(json.dumps(value)))

    def test_the_same_dicts_are_refused_with_the_same_message(self) -> None:
        nested: Any = 1
        for _ in range(29):
            nested = [nested]
        self.assertEqual(decode(encode({"x": nested})), {"x": nested})
        for value in [[nested], float("nan"), "\ud800", {"\ud800": 1}, object()]:
            messages = []
            for convert in encode, on_general_path:
                with self.assertRaises((hstreamdb.InvalidArgumentError, TypeError)) as caught:
                    convert({"a": 1, "x": value})
                messages.append(repr(caught.exception))
            self.assertEqual(*messages)
            self.assertEqual(encode(ORDER), on_general_path(ORDER))

    def test_the_encodings_of_other_writers_are_read(self) -> None:
        # Concatenated messages are merged, and the last field of a name counts.
        unsorted = encode({"b": 1, "c": 2}) + encode({"a": 3, "b": 4})
        self.assertEqual(repr(decode(unsorted)), "{'a': 3, 'b': 4, 'c': 2}")
        for value, expected in [
            (b"", None),
            (b"\x08\xff\x01", None),
            (b"\x20\x02", True),
            (b"\x78\x01\x20\x00", False),
        ]:
            entry = b"\x12%c%b\x0a\x01a" % (len(value), value)
            self.assertEqual(decode(b"\x0a%c%b" % (len(entry), entry)), {"a": expected})

    def test_a_damaged_payload_is_a_codec_error(self) -> None:
        encoded = encode(ORDER)
        not_finite = encoded.replace(struct.pack("<d", 0.075), struct.pack("<d", float("inf")))
        for damaged in encoded[:-1], encoded.replace(b"user-7", b"user-\xff"), not_finite:
            with self.assertRaises(hstreamdb.CodecError):
                decode(damaged)


class CostPerRecord(WithStream):
    def test_appending_and_reading_dicts_runs_no_python_code(self) -> None:
        self.producer.append(ORDER)
        self.assertEqual(python_calls(lambda: self.producer.append_many([ORDER] * 100)), 0)
        self.assertEqual(python_calls(lambda: self.producer.submit(ORDER, "key").result()), 0)
        with self.client.single_shard_reader(self.stream, until="latest") as reader:
            for batch in reader:
                self.assertEqual(python_calls(lambda batch=batch: batch.values()), 0)
                self.assertEqual(python_calls(lambda batch=batch: batch.records[0].value()), 0)

    def test_encoding_allocates_only_its_result(self) -> None:
        value = {"text": "x" * 100_000}
        self.assertEqual(encode(value), on_general_path(value))
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        encode(value)
        self.assertLess(tracemalloc.get_traced_memory()[1], 150_000)

    def test_decoding_allocates_no_field_names(self) -> None:
        encoded, count = encode(ORDER), 10_000
        before = sys.getallocatedblocks()
        decoded = [decode(encoded) for _ in range(count)]
        # The dict, its table, two strings and a float.
        self.assertLess((sys.getallocatedblocks() - before) / len(decoded), 5.5)

    def test_ids_are_equal_to_their_tuples_and_have_the_same_hash(self) -> None:
        for id in self.producer.append_many([b""] * 300):
            self.assertIs(type(id), hstreamdb.RecordId)
            self.assertIn(id, {(id.shard_id, id.batch_id, id.batch_index)})
