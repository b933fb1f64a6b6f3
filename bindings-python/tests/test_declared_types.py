"""Tests that numbers keep their declared types, and that the advice of a refusal works."""

import enum
from dataclasses import make_dataclass
from datetime import date, datetime
from decimal import Decimal
from typing import Any, Dict, List, Optional, Sequence, Tuple, Union
from uuid import UUID

from hstreamdb import StrictCodec
from subscription_case import optional
from test_models import Closed, Created, ModelCase, one, read

HALF = {"$numberDecimal": "0.5"}
Currency = enum.Enum("Currency", {"EUR": ("EUR", 2), "JPY": ("JPY", 0)})


def pydantic_one(hint, default=..., **config):
    return optional("pydantic").create_model("One", __config__=config, x=(hint, default))


def msgspec_one(hint):
    return optional("msgspec").defstruct("One", [("x", hint)])


class Numbers(ModelCase):
    def check_digits(self, model):
        text = "1234567890123456.78"
        for hint, stored, expected in [
            (Decimal, text, Decimal(text)),
            (Optional[Dict[str, List[Decimal]]], '{"a": [%s]}' % text, {"a": [Decimal(text)]}),
            (Decimal, str(10**30 + 1), Decimal(10**30 + 1)),
            (int, str(10**30 + 1), 10**30 + 1),
            (float, text, float(text)),
            (Tuple[Any, Decimal], "[%s, %s]" % (text, text), (float(text), Decimal(text))),
        ]:
            self.assertEqual(repr(read(b'{"x": %s}' % stored.encode(), model(hint)).x), repr(expected))

    def test_raw_json_keeps_its_digits_in_a_dataclass(self):
        self.check_digits(one)

    def test_raw_json_keeps_its_digits_in_pydantic(self):
        self.check_digits(pydantic_one)

    def test_raw_json_keeps_its_digits_in_msgspec(self):
        self.check_digits(msgspec_one)

    def test_a_float_in_a_decimal_field_is_stored_as_a_decimal(self):
        inner = one(Optional[Decimal])
        self.assertEqual(self.stored(one(List[inner])([inner(0.5), inner(2)]))["x"][0], {"x": HALF})
        self.assertEqual(self.stored(inner(2)), {"x": 2})
        self.assertEqual(self.stored(one(Union[Decimal, float])(0.5)), {"x": 0.5})
        self.assertEqual(self.converted(r'field "x": .*Decimal\(str', inner(0.1)), inner(Decimal("0.1")))
        self.assertEqual(read({"x": 0.1}, inner), inner(Decimal("0.1")))
        both = make_dataclass("Both", [("fee", Decimal), ("event", Union[Created, Closed])])
        self.assertEqual(self.stored(both(0.5, Closed(1))), {"fee": HALF, "event": {"id": 1, "type": "Closed"}})

    def test_a_float_as_the_default_of_pydantic(self):
        self.assertEqual(self.stored(pydantic_one(Decimal, 0.5)()), {"x": HALF})


class Accepted(ModelCase):
    def test_an_enum_of_tuples(self):
        self.assertEqual(self.stored(one(Currency)(Currency.JPY)), {"x": ["JPY", 0]})
        self.stored(pydantic_one(Currency)(x=Currency.JPY))

    def test_a_time_zone(self):
        zone = optional("zoneinfo").ZoneInfo
        self.assertEqual(self.stored(pydantic_one(zone)(x="UTC")), {"x": "UTC"})

    def test_a_validator_of_the_fields_that_are_set(self):
        pydantic = optional("pydantic")

        class Account(pydantic.BaseModel):
            card: Optional[str] = None
            iban: Optional[str] = None

            @pydantic.model_validator(mode="after")
            def has_one(self):
                assert len(self.model_fields_set) == 1
                return self

        self.assertEqual(self.stored(Account(card="a")), {"card": "a"})
        self.assertEqual(self.stored(one(List[Account])([Account(iban="b")])), {"x": [{"iban": "b"}]})


class Advice(ModelCase):
    def test_the_advice_works(self):
        level, midnight, id = enum.Enum("Level", "LOW"), datetime(2026, 1, 1), UUID(int=1)
        for refused, advice, accepted in [
            (
                pydantic_one(level, level.LOW, use_enum_values=True)(),
                "validate_default=True",
                pydantic_one(level, level.LOW, use_enum_values=True, validate_default=True)(),
            ),
            (pydantic_one(Sequence[str], ())(), r"tuple\[X, \.\.\.\]", pydantic_one(Tuple[str, ...], ())()),
            (pydantic_one(Union[UUID, str])(x=id), "UUID without str", pydantic_one(UUID)(x=id)),
            (
                pydantic_one(Union[date, datetime])(x=midnight),
                r"datetime \| date, in this order",
                pydantic_one(Union[datetime, date])(x=midnight),
            ),
        ]:
            with self.subTest(advice):
                self.assert_refused('field "x": .*' + advice, refused, StrictCodec(type(refused)))
                self.stored(accepted)

    def test_a_validator_that_expects_text(self):
        pydantic = optional("pydantic")

        class Payment(pydantic.BaseModel):
            fee: Decimal = Decimal(1)
            amount: Decimal

            @pydantic.field_validator("amount", mode="before")
            @classmethod
            def with_point(cls, text):
                return text.replace(",", ".")

        for codec in Payment, Union[Created, Payment]:
            self.assert_refused('field "amount": .*receives native values', Payment(amount="1,50"), codec)
