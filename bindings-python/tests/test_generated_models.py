"""Checks that generated values of generated models are read back equal, or refused with the name of the field."""

import contextlib
import dataclasses
import enum
import itertools
import json
import random
import unittest
import warnings
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any, Callable, Dict, FrozenSet, Generic, List, NamedTuple, Optional, Tuple, TypeVar, Union
from uuid import UUID

import hstreamdb
from hstreamdb import ReceivedRecord
from hstreamdb._native import HRecord
from seeding import sample, seeds
from subscription_case import optional

MODELS = sample(40, 400)
VALUES_PER_MODEL = 6
#: A dict in the form of a type label; a required field that is `None` beside an invalid one.
KEPT_SEEDS = [109398625638, 109398625969]
T = TypeVar("T")

Color = enum.Enum("Color", {"RED": "red", "BLUE": "blue"})
Level = enum.Enum("Level", {"LOW": 1, "HIGH": 2})
ZONE = timezone(timedelta(hours=-5, minutes=-30))

SAMPLES: Dict[Any, List[Any]] = {
    int: [0, -7, 2**53 - 1, 2**53, -(2**53) - 1, 2**63 - 1, 1 - 2**63, 2**64 - 1],
    float: [0.0, -0.0, 3.0, 0.1, 1e22, 2.0**63, 5e-324],
    str: ["", "a", "é\U0001f600", "2026-01-31", "7", "$date"],
    bool: [True, False],
    bytes: [b"", b"\xff\x00"],
    Decimal: [Decimal("12.50"), Decimal("-0"), Decimal("1E+3"), Decimal("1e-12"), Decimal("0." + "3" * 40)],
    datetime: [
        datetime(2026, 1, 31, 13, 0, 0, 123456, timezone.utc),
        datetime(1, 1, 2, tzinfo=ZONE),
        datetime(2026, 1, 31),
        datetime(2026, 1, 31, 1, 2, 3, 4000),
    ],
    date: [date(2026, 1, 31), date.min, date.max],
    time: [time(), time(23, 59, 59, 999999)],
    timedelta: [timedelta(), timedelta(hours=-1, microseconds=1), timedelta(days=400, seconds=1)],
    UUID: [UUID(int=7), UUID(int=2**128 - 1)],
    Color: list(Color),
    Level: list(Level),
    Any: [None, 1, 3.0, 2**60, "a", [1, {"b": None}], {"$ref": "a"}, Decimal("1.5"), date(2026, 1, 31), b"\x00"],
}
KEYS = [str, int, date, UUID, Color, Level]
#: Values that most fields cannot hold.
STRANGERS = [
    None,
    "a",
    1.5,
    True,
    (1,),
    {1: 2},
    {"$date": "2026-01-31"},
    UUID(int=1),
    Color.RED,
    object(),
    float("nan"),
]


class Type(NamedTuple):
    hint: Any
    sample: Callable[[], Any]


class Library:
    """Generates the models of one library."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.names = ("Model%d" % n for n in itertools.count())

    def define(self, hints: Dict[str, Any], in_union: bool) -> Callable[..., Any]:
        raise NotImplementedError

    def build(self, cls: Any, values: Dict[str, Any]) -> Any:
        return cls(**values)

    def scalar(self, hints: List[Any]) -> Type:
        hint = self.chance.choice(hints)
        return Type(hint, lambda: self.chance.choice(SAMPLES[hint]))

    def model(self, depth: int, in_union: bool = False) -> Type:
        names = self.chance.sample(["id", "user_id", "type", "a", "amount"], self.chance.randrange(1, 4))
        # The members of a union often have the same fields.
        fields = {
            name: self.scalar([int]) if in_union and self.chance.random() < 0.7 else self.any(depth) for name in names
        }
        cls = self.define({name: field.hint for name, field in fields.items()}, in_union)
        return Type(cls, lambda: self.build(cls, {name: field.sample() for name, field in fields.items()}))

    def union(self, depth: int) -> Type:
        members = [self.model(depth, in_union=True) for _ in range(self.chance.randrange(2, 4))]
        return Type(Union[tuple(each.hint for each in members)], lambda: self.chance.choice(members).sample())

    def any(self, depth: int) -> Type:
        chance = self.chance
        kind = chance.randrange(14) if depth else 0
        if kind < 6:
            return self.scalar(list(SAMPLES))
        if kind < 8:
            return self.model(depth - 1) if kind == 6 else self.union(depth - 1)
        inner, key = self.any(depth - 1), self.scalar(KEYS)

        def some(sample: Callable[[], Any]) -> List[Any]:
            return [sample() for _ in range(chance.randrange(3))]

        return [
            Type(Optional[inner.hint], lambda: chance.choice([None, inner.sample()])),
            Type(List[inner.hint], lambda: some(inner.sample)),
            Type(Tuple[inner.hint, ...], lambda: tuple(some(inner.sample))),
            Type(Tuple[key.hint, inner.hint], lambda: (key.sample(), inner.sample())),
            Type(Dict[key.hint, inner.hint], lambda: dict(some(lambda: (key.sample(), inner.sample())))),
            Type(FrozenSet[key.hint], lambda: frozenset(some(key.sample))),
        ][kind - 8]


class Dataclasses(Library):
    def define(self, hints: Dict[str, Any], in_union: bool) -> Any:
        name, (first, first_hint), *others = next(self.names), *hints.items()
        if self.chance.random() < 0.2:
            return dataclasses.make_dataclass(name, others, bases=(_generic_base(first)[first_hint],))
        members = {"__post_init__": lambda self: None} if self.chance.random() < 0.2 else {}
        return dataclasses.make_dataclass(name, list(hints.items()), namespace=members)


def _generic_base(field: str) -> Any:
    return dataclasses.make_dataclass("Base", [(field, T)], bases=(Generic[T],))


class Pydantic(Library):
    def define(self, hints: Dict[str, Any], in_union: bool) -> Any:
        pydantic, chance = optional("pydantic"), self.chance

        def field(name: str) -> Any:
            options = [
                {"alias": name.upper()},
                {"serialization_alias": name.upper()},
                {"validation_alias": name.upper()},
                {"validation_alias": pydantic.AliasPath("path", name, 0), "serialization_alias": name + "_"},
                {"validation_alias": pydantic.AliasChoices(name + "1", name + "2")},
            ]
            return pydantic.Field(**(chance.choice(options) if chance.random() < 0.2 else {}))

        options = [
            {"extra": "forbid"},
            {"populate_by_name": True},
            {"alias_generator": str.title},
            {"strict": True},
            {},
            {},
        ]
        fields = {name: (hint, field(name)) for name, hint in hints.items()}
        return pydantic.create_model(
            next(self.names), __config__=pydantic.ConfigDict(**chance.choice(options)), **fields
        )

    def build(self, cls: Any, values: Dict[str, Any]) -> Any:
        instance = cls.model_construct()
        instance.__dict__.update(values)
        return instance


class Msgspec(Library):
    def define(self, hints: Dict[str, Any], in_union: bool) -> Any:
        options = [{"rename": "camel"}, {"omit_defaults": True}, {"kw_only": True}, {"forbid_unknown_fields": True}, {}]
        tag = {"tag": True, "tag_field": "kind"} if in_union else {}
        return optional("msgspec").defstruct(
            next(self.names), list(hints.items()), **self.chance.choice(options), **tag
        )


def attributes(model: Any) -> List[str]:
    return list(getattr(model, "__struct_fields__", None) or vars(model))


def has_label(value: Any) -> bool:
    """Whether it has a dict whose only key is `$date`, with the text of a date."""
    if isinstance(value, dict):
        return value == {"$date": "2026-01-31"} or any(map(has_label, value.values()))
    if type(value).__name__.startswith("Model"):
        return any(has_label(getattr(value, name)) for name in attributes(value))
    return isinstance(value, (list, tuple)) and any(map(has_label, value))


class GeneratedModels(unittest.TestCase):
    def check(self, library: Callable[[int], Library]) -> None:
        warnings.simplefilter("error")
        self.addCleanup(warnings.resetwarnings)
        for seed in (*seeds(MODELS), *KEPT_SEEDS):
            generator = library(seed)
            codec = generator.union(1) if seed % 4 == 0 else generator.model(2)
            for _ in range(VALUES_PER_MODEL):
                value = codec.sample()
                with self.subTest(seed=seed, value=value):
                    if has_label(value):
                        self.check_label(codec.hint, value)
                        continue
                    self.check_value(codec.hint, value)
                    self.check_stranger(codec.hint, value, generator.chance)

    def check_value(self, codec: Any, value: Any) -> None:
        record = ReceivedRecord(value, codec=codec)
        self.assertEqual(record.value(), value)
        # A reader that gets the same fields as JSON text takes the general path.
        text = ReceivedRecord(json.dumps(record.json()))
        self.assertEqual(ReceivedRecord(text, codec=codec).value(), value)
        for fields in HRecord(record.json()), ReceivedRecord(record).value():
            copy = ReceivedRecord(fields)
            self.assertEqual(ReceivedRecord(copy, codec=codec).value(), value)

    def check_label(self, codec: Any, value: Any) -> None:
        with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, 'field ".*type label'):
            ReceivedRecord(value, codec=codec)

    def check_stranger(self, codec: Any, value: Any, chance: random.Random) -> None:
        name = chance.choice(attributes(value))
        stranger = chance.choice(STRANGERS)
        setattr(value, name, stranger)
        # The default codec may convert the value, but must be able to read it.
        with contextlib.suppress(hstreamdb.InvalidArgumentError):
            ReceivedRecord(value, codec=codec).value()
        try:
            back = ReceivedRecord(value, codec=hstreamdb.StrictCodec(codec)).value()
        except hstreamdb.InvalidArgumentError as error:
            self.assertIn(name.replace("_", ""), str(error).replace("_", "").lower())
            return
        self.assertEqual(back, value)

    def test_dataclasses(self) -> None:
        self.check(Dataclasses)

    def test_pydantic(self) -> None:
        optional("pydantic")
        self.check(Pydantic)

    def test_msgspec(self) -> None:
        optional("msgspec")
        self.check(Msgspec)
