"""Tests the features of dataclasses, pydantic and msgspec that could change a value between its append and its read."""

import pickle
import sys
import unittest
from dataclasses import InitVar, dataclass, field, make_dataclass
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any, Dict, FrozenSet, Generic, List, NamedTuple, Optional, OrderedDict, Tuple, TypeVar, Union
from uuid import UUID, uuid4

import hstreamdb
from hstreamdb import ReceivedRecord, StrictCodec
from hstreamdb._native import HRecord
from subscription_case import optional
from test_structured import python_calls

T = TypeVar("T")


@dataclass(frozen=True)
class Created:
    id: int


@dataclass(frozen=True)
class Closed:
    id: int


@dataclass(frozen=True)
class Refunded:
    id: int
    amount: Decimal


@dataclass(frozen=True)
class Paid(Created):
    amount: int


@dataclass
class Page(Generic[T]):
    items: List[T]


@dataclass
class CreatedPage(Page[Created]):
    pass


@dataclass
class Chain:
    next: Union["Chain", Created, Closed]


class Point(NamedTuple):
    x: int
    day: Optional[date] = None


def typing_form(name):
    return getattr(optional("typing_extensions" if sys.version_info < (3, 8) else "typing"), name)


def one(hint):
    return make_dataclass("One", [("x", hint)])


def read(stored, codec):
    return ReceivedRecord(ReceivedRecord(HRecord(stored) if isinstance(stored, dict) else stored), codec=codec).value()


class ModelCase(unittest.TestCase):
    def stored(self, value, codec=None):
        """Checks that the value is read back, and returns its stored form."""
        record = ReceivedRecord(value, codec=codec)
        self.assertEqual(record.value(), value)
        self.assertIs(type(record.value()), type(value))
        return record.json()

    def assert_refused(self, message, value, codec=None):
        self.assertRaisesRegex(hstreamdb.InvalidArgumentError, message, ReceivedRecord, value, codec=codec)

    def converted(self, message, value, codec=None):
        """Checks that only the strict codec refuses the value, and returns what the other one reads back."""
        self.assert_refused(message, value, StrictCodec(codec or type(value)))
        return ReceivedRecord(value, codec=codec).value()


class Dataclasses(ModelCase):
    def test_a_union_in_a_record_names_its_class_only_if_the_fields_do_not(self):
        cls = one(List[Union[Created, Closed, Refunded]])
        stored = self.stored(cls([Created(1), Closed(2), Refunded(3, Decimal(5))]))
        self.assertEqual([each.get("type") for each in stored["x"]], [None, "Closed", None])
        self.stored(Chain(Chain(Chain(Closed(1)))))
        self.stored(one(FrozenSet[Union[Created, Closed]])(frozenset([Created(1), Closed(1)])))
        self.stored(one(Union[List[Created], List[Refunded]])([Refunded(1, Decimal(5))]))

    def test_a_value_is_read_back_with_its_declared_type(self):
        for hint, value, back, message in [
            (Any, UUID(int=1), str(UUID(int=1)), "UUID would be read back as str"),
            (Any, (1, 2), [1, 2], "tuple would be read back as list"),
            (Any, Created(1), {"id": 1}, "Created would be read back as dict"),
            (float, 2**53 + 1, 2.0**53, "int would be read back as float"),
        ]:
            self.assertEqual(self.converted('field "x": .*' + message, one(hint)(value)).x, back)

    def test_a_value_that_is_unreadable_or_becomes_another_class_is_refused(self):
        self.assert_refused(r"Paid would .* Created; .*Created \| Paid", Paid(1, 5), Created)
        heir = make_dataclass("Heir", [], bases=(Closed,), frozen=True)
        for hint, value, message in [
            (Created, Paid(1, 5), "Paid would be read back as Created"),
            (Union[Created, Closed], heir(1), "Heir would be read back as Closed"),
            (Union[str, UUID], UUID(int=1), "UUID would be read back as str"),
            (Union[datetime, str], datetime(2026, 1, 31), "datetime would be read back as str"),
            (str, None, "expected str, got None"),
            (Any, {"$date": "2026-01-31"}, "type label"),
            (Decimal, {"$numberDecimal": "12.50"}, "type label"),
            (List[Dict[str, str]], [{"$date": "a"}, {"$date": "2026-01-31"}], r'\[1\]": .*type label'),
            (Tuple[Created, Closed], (Closed(1), Closed(1)), "Closed would be read back as Created"),
        ]:
            self.assert_refused('field "x.*' + message, one(hint)(value))

    def test_a_strict_codec_takes_a_model(self):
        record = ReceivedRecord(Closed(1), codec=StrictCodec(Union[Created, Closed]))
        self.assertEqual(pickle.loads(pickle.dumps(record)).value(), Closed(1))
        self.assertRaisesRegex(TypeError, "declared fields", ReceivedRecord, {}, codec=StrictCodec(dict))

    def test_an_equality_of_ids_does_not_hide_a_change(self):
        @dataclass(eq=False)
        class Entity:
            id: int
            extra: Any

            def __eq__(self, other):
                return self.id == other.id

        self.stored(Entity(1, Decimal(1)))
        self.converted('field "extra"', Entity(1, UUID(int=1)))

    def test_generics(self):
        self.stored(CreatedPage([Created(1)]))
        self.stored(Page([Page([date.min])]), Page[Page[date]])
        self.converted(r'field "items\[0\]"', Page([Created(1)]))

    def test_constructors(self):
        @dataclass
        class Account:
            name: str
            password: InitVar[str]
            length: int = field(init=False)

            def __post_init__(self, password):
                self.length = len(password)

        @dataclass
        class Price:
            cents: int

            def __post_init__(self):
                self.cents *= 100

        self.assertEqual(self.stored(Account("a", "secret")), {"name": "a", "length": 6})
        self.assertEqual(read({"name": "a", "password": "abc"}, Account).length, 3)
        self.assert_refused('field "cents": .*another value', Price(12))
        twin = make_dataclass("Twin", [("cents", int)])
        self.assert_refused(r'field "x.a\[0\].cents"', one(Dict[str, List[Union[twin, Price]]])({"a": (Price(12),)}))

    def test_typed_dicts_and_named_tuples(self):
        row = typing_form("TypedDict")("Row", {"id": UUID, "at": Point}, total=False)
        self.assertEqual(self.stored({"at": Point(1)}, row), {"at": [1, None]})
        self.stored({"id": UUID(int=1), "at": Point(1, date.max)}, row)
        self.converted('field "other": it would not be read back', {"other": 1}, row)
        self.assertEqual(self.stored(Point(1)), {"x": 1, "day": None})

    def test_a_simple_model_runs_no_python_code_but_its_constructor(self):
        value, codec = Refunded(2**60, Decimal("1.5")), Union[Created, Refunded]
        record = ReceivedRecord(value, codec=codec)
        self.assertEqual(python_calls(lambda: record.value()), 1)


class EventTypes(ModelCase):
    def test_a_union_stores_the_name_of_the_class(self):
        codecs = [Union[Created, Closed, Paid]] + ([Created | Closed | Paid] if sys.version_info >= (3, 10) else [])
        for codec in codecs:
            for value in Created(1), Closed(2**70), Paid(1, 5):
                self.assertEqual(self.stored(value, codec)["type"], type(value).__name__)
            self.assertEqual(pickle.loads(pickle.dumps(ReceivedRecord(Closed(1), codec=codec))).value(), Closed(1))
            self.assertEqual(read({"id": 1, "amount": 5}, codec), Paid(1, 5))
            self.assertRaisesRegex(hstreamdb.CodecError, 'field "type": .*Created', read, {"id": 1, "type": "X"}, codec)
            self.assert_refused("expected Created or Closed or Paid, got Refunded", Refunded(1, Decimal(1)), codec)
        self.assertRaisesRegex(TypeError, "every member", ReceivedRecord, Created(1), codec=Union[Created, int])

    def test_a_field_named_type_keeps_its_value(self):
        cls = make_dataclass("Typed", [("type", str)])
        self.assertEqual(self.stored(cls("Created"), Union[Created, cls]), {"$type": "Typed", "type": "Created"})
        self.assertEqual(self.stored(Created(1), Union[Created, cls]), {"$type": "Created", "id": 1})

    def test_a_literal_field_is_the_discriminator(self):
        first, second = (make_dataclass(kind.upper(), [("kind", typing_form("Literal")[kind])]) for kind in "ab")
        self.assertEqual(self.stored(second("b"), Union[first, second]), {"kind": "b"})

    def test_members_can_be_of_different_libraries(self):
        pydantic = optional("pydantic")
        model = pydantic.create_model("Model", __config__={"extra": "forbid"}, id=(int, pydantic.Field(gt=0)))
        self.assertEqual(self.stored(model(id=1), Union[Created, model]), {"id": 1, "type": "Model"})


class Leniency(unittest.TestCase):
    def check(self, model):
        midnight = datetime(2026, 1, 31, tzinfo=timezone.utc)
        for hint, stored, expected in [
            (int, "9007199254740993", 2**53 + 1),
            (int, 10**30 + 1, 10**30 + 1),
            (Decimal, "12.50", Decimal("12.50")),
            (date, "2026-01-31", midnight.date()),
            (date, midnight, midnight.date()),
            (Optional[date], "2026-01-31T00:00:00.000Z", midnight.date()),
            (datetime, "2026-01-31T00:00:00.000Z", midnight),
            (timedelta, "P1DT-1H0.5S", timedelta(hours=23, milliseconds=500)),
            (timedelta, "-1 day, 23:00:00", timedelta(hours=-1)),
            (UUID, str(UUID(int=7)), UUID(int=7)),
        ]:
            value = read({"x": stored}, model(hint)).x
            self.assertEqual((value, type(value)), (expected, type(expected)), stored)
        for hint, stored in (int, "7"), (date, midnight + timedelta(hours=1)):
            self.assertRaises(hstreamdb.CodecError, read, {"x": stored}, model(hint))

    def test_dataclass(self):
        self.check(one)
        self.assertRaises(hstreamdb.CodecError, read, {"x": "P1M"}, one(timedelta))
        self.assertEqual(read({"x": "2026-01-31T00:00:00"}, one(Union[date, datetime])).x, datetime(2026, 1, 31))

    def test_strict_pydantic(self):
        pydantic = optional("pydantic")
        self.check(lambda hint: pydantic.create_model("One", __config__={"strict": True}, x=(hint, ...)))

    def test_msgspec(self):
        self.check(lambda hint: optional("msgspec").defstruct("One", [("x", hint)]))


class Pydantic(ModelCase):
    def setUp(self):
        self.pydantic = optional("pydantic")

    def test_aliases(self):
        pydantic = self.pydantic

        class User(pydantic.BaseModel):
            user_id: int = pydantic.Field(0, serialization_alias="userId")
            age: Optional[int] = pydantic.Field(None, validation_alias="years")

        self.assertEqual(self.stored(User(user_id=7, years=8)), {"userId": 7, "age": 8})
        self.assertEqual(read({"user_id": 7, "years": 8}, User), User(user_id=7, years=8))

    def test_a_serializer_that_runs_only_for_json_is_reported(self):
        class Card(self.pydantic.BaseModel):
            number: str
            site: Optional[self.pydantic.AnyUrl] = None

            @self.pydantic.field_serializer("number", when_used="json")
            def masked(self, value):
                return "***"

        with self.assertLogs("hstreamdb", "WARNING") as logs:
            for _ in range(2):
                self.assertEqual(self.stored(Card(number="123"))["number"], "123")
        self.assertEqual(len(logs.output), 1)
        self.assertRegex(logs.output[0], r"\([^ ]*Card.masked\)")

    def test_code_may_convert_or_omit_a_value_but_not_convert_it_twice(self):
        pydantic = self.pydantic

        class Price(pydantic.BaseModel):
            cents: int = 0
            count: int = pydantic.Field(1, gt=0)
            note: str = pydantic.Field("", exclude=True)
            ratio: float = 0
            email: str = ""
            seconds: int = 0
            _cache: Optional[int] = None

            @pydantic.field_validator("email")
            @classmethod
            def in_lower_case(cls, value):
                return value.lower()

            @pydantic.field_validator("seconds")
            @classmethod
            def from_milliseconds(cls, value):
                return value // 1000

            @pydantic.field_validator("cents")
            @classmethod
            def in_cents(cls, value):
                return value * 100

            @pydantic.field_serializer("ratio")
            def rounded(self, value):
                return round(value, 1)

            @pydantic.computed_field
            def total(self) -> int:
                return self.cents * self.count

        self.assertEqual(self.stored(Price()), {"cents": 0, "count": 1, "ratio": 0, "email": "", "seconds": 0})
        for name, value, back in ("note", "a", ""), ("ratio", 0.26, 0.3), ("_cache", 1, None), ("email", "A", "a"):
            price = Price()
            setattr(price, name, value)
            self.assertEqual(getattr(self.converted(name, price), name), back)
            for refused in {"cents": 12}, {"seconds": 12}, {"count": 0}:
                self.assert_refused(*refused, price.model_copy(update=refused))

    def test_a_serializer_runs_once_and_generated_defaults_are_omitted(self):
        pydantic = self.pydantic

        class User(pydantic.BaseModel):
            name: str
            fee: Decimal = 0.1
            session: UUID = pydantic.Field(default_factory=uuid4, exclude=True)
            _key: UUID = pydantic.PrivateAttr(default_factory=uuid4)

            @pydantic.field_serializer("name")
            def hashed(self, value):
                return "hash of " + value

        in_database = pydantic.create_model("UserInDb", __base__=User, password=(str, ...))
        self.assert_refused("make a User of it", in_database(name="Ann", password="secret"), User)
        record = ReceivedRecord(User(name="Ann"))
        self.assertEqual(record.json(), {"name": "hash of Ann", "fee": {"$numberDecimal": "0.1"}})

    def test_a_secret_needs_a_serializer(self):
        pydantic = self.pydantic

        class Login(pydantic.BaseModel):
            token: pydantic.SecretStr

            @pydantic.field_serializer("token")
            def reveal(self, value):
                return value.get_secret_value()

        self.assertEqual(self.stored(Login(token="a")), {"token": "a"})

    def test_subclasses_unions_and_generics(self):
        pydantic = self.pydantic
        first, second = (pydantic.create_model(name, id=(int, ...)) for name in ("First", "Second"))
        heir = pydantic.create_model("Heir", __base__=first, amount=(int, ...))

        class Box(pydantic.BaseModel, Generic[T]):
            items: List[T]

        self.assert_refused("Heir would be read back as First", heir(id=1, amount=5), first)
        self.assert_refused(r'field "items\[0\]": the Heir', Box[first](items=[heir(id=1, amount=5)]))
        stored = self.stored(Box[Union[first, second]](items=[first(id=1), second(id=2)]))
        self.assertEqual(stored, {"items": [{"id": 1}, {"id": 2, "type": "Second"}]})
        self.stored(Closed(1), pydantic.TypeAdapter(Union[Created, Closed]))
        self.stored(pydantic.RootModel[Union[first, second]](second(id=1)))

    def test_a_discriminated_union(self):
        pydantic, literal = self.pydantic, typing_form("Literal")
        first, second = (pydantic.create_model(kind.upper(), type=(literal[kind], kind)) for kind in "ab")
        hint = optional("typing_extensions").Annotated[Union[first, second], pydantic.Field(discriminator="type")]
        for codec in hint, pydantic.TypeAdapter(hint):
            self.assertEqual(self.stored(second(), codec), {"type": "b"})

    def test_strict_models_root_models_and_extra_fields(self):
        pydantic = self.pydantic
        fields = {"id": (UUID, ...), "blob": (bytes, ...), "pair": (Tuple[int, date], ...)}
        strict = pydantic.create_model("Strict", __config__={"strict": True}, **fields)
        self.stored(strict(id=UUID(int=1), blob=b"\xff", pair=(1, date.min)))
        self.stored(pydantic.RootModel[Dict[date, Decimal]]({date.min: Decimal(1)}))
        for hint, value in (List[int], [1]), (bytes, b"a"):
            self.assert_refused("a record has named fields", pydantic.RootModel[hint](value))
        ordered = pydantic.create_model("Ordered", x=(OrderedDict[str, int], ...))
        self.converted('field "x"', ordered(x={"b": 1, "a": 2}))
        loose = pydantic.create_model("Loose", __config__={"extra": "allow"})
        self.stored(loose(a=Decimal(1)))
        self.converted('field "a"', loose(a=UUID(int=1)))

    def test_a_recursive_model(self):
        class Node(self.pydantic.BaseModel):
            node_id: int = self.pydantic.Field(0, serialization_alias="id")
            children: List["Node"] = []

        self.stored(Node(node_id=1, children=[Node(node_id=2)]))


class Msgspec(ModelCase):
    def setUp(self):
        self.msgspec = optional("msgspec")

    def test_options(self):
        define = self.msgspec.defstruct
        pair = define("Pair", [("a", int), ("b", date)], array_like=True)
        fields = [("user_id", int), ("pair", Optional[pair], None)]
        order = define("Order", fields, rename="camel", omit_defaults=True, tag="order")
        self.assertEqual(self.stored(order(7)), {"type": "order", "userId": 7})
        self.assertEqual(self.stored(order(7, pair(1, date.min)))["pair"], [1, {"$date": "0001-01-01"}])
        self.assertEqual(self.stored(order(7), Union[order, define("Other", [], tag=True)])["type"], "order")
        self.assert_refused("a record has named fields", pair(1, date.min))

    def test_values_of_other_types(self):
        base = self.msgspec.defstruct("Base", [("x", str)])
        heir = self.msgspec.defstruct("Heir", [("y", int)], bases=(base,))
        self.assert_refused(r"\$\.x", base(None))
        self.assert_refused('field "x": .*object', base(object()))
        self.assert_refused("Heir would be read back as Base", heir("a", 1), base)

    def test_generics(self):
        class Box(self.msgspec.Struct, Generic[T]):
            item: T

        self.stored(Box(UUID(int=1)), Box[UUID])
        self.stored(one(Box[Created])(Box(Created(1))))
