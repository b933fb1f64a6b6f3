"""Tests type aliases and constraints in the annotations of a model."""

import sys
import unittest
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any, Dict, List, Optional, Tuple, Union

import hstreamdb
from hstreamdb import ReceivedRecord
from subscription_case import optional
from test_models import Closed, Created, ModelCase, Page, T, one, read
from test_structured import python_calls


@unittest.skipIf(sys.version_info < (3, 10), "needs a recent typing_extensions")
class TypeAliases(ModelCase):
    def alias(self, name: str, value: str, is_generic: bool = False) -> Any:
        if sys.version_info < (3, 12):
            return optional("typing_extensions").TypeAliasType(name, value, type_params=(T,) if is_generic else ())
        names = dict(globals())
        exec("type %s%s = %s" % (name, "[T]" if is_generic else "", value), names)
        return names[name]

    def test_recursion(self) -> None:
        tree = self.alias("Tree", "Union[date, Created, Closed, list[Tree]]")
        self.stored(one(tree)([date.min, [[Closed(1)], Created(2), []]]))
        self.stored(Page([[[date.min]]]), Page[tree])
        self.assertRaises(hstreamdb.CodecError, read, {"x": [[True]]}, one(tree))

    def test_arguments(self) -> None:
        many, nested = self.alias("Many", "list[T]", True), self.alias("Nested", "Union[T, list[Nested[T]]]", True)
        self.stored(one(many[many[Created]])([[Created(1)]]))
        self.stored(one(many)([1, "a"]))
        self.stored(one(nested[Created])([[Created(1)], Created(2)]))
        self.assertEqual(
            self.stored(Closed(1), self.alias("Event", "Union[Created, T]", True)[Closed])["type"], "Closed"
        )

    def test_an_endless_alias_is_refused(self) -> None:
        for hint in (
            self.alias("A", "A"),
            self.alias("B", "Union[int, B]"),
            self.alias("C", "list[C[list[T]]]", True)[int],
        ):
            self.assertRaisesRegex(TypeError, "One.x: .*without end", read, {}, one(hint))


#: A type, its constraints, a valid value and an invalid one.
Case = Tuple[Any, Dict[str, Any], Any, Any]
CASES: List[Case] = [
    (int, {"gt": 0}, 1, 0),
    (int, {"ge": 0, "lt": 5}, 0, 5),
    (float, {"le": 1}, 1.0, 1.01),
    (str, {"min_length": 2}, "ab", "\U0001f600"),
    (str, {"pattern": "b$"}, "ab", "ba"),
    (bytes, {"max_length": 1}, b"a", b"ab"),
    (List[int], {"min_length": 1}, [1], []),
    (Dict[str, int], {"max_length": 0}, {}, {"a": 1}),
]


class Constraints(ModelCase):
    def check(self, cases: List[Case], constraint: Any, define: Any) -> None:
        for hint, limits, valid, invalid in cases:
            with self.subTest(limits):
                model = define(Optional[optional("typing_extensions").Annotated[hint, constraint(**limits)]])
                value, plain = model(x=valid), define(Optional[hint])(x=valid)
                self.assertEqual(self.stored(value), self.stored(plain))
                calls = [python_calls(lambda each=each: ReceivedRecord(each).value()) for each in (value, plain)]
                self.assertEqual(*calls, "the record was read back")
                value.x = invalid
                self.assert_refused("cannot read the record back", value)
                self.assertRaises(hstreamdb.CodecError, read, {"x": invalid}, model)

    def test_pydantic(self) -> None:
        pydantic, noon = optional("pydantic"), datetime(2026, 1, 31, 12, tzinfo=timezone.utc)
        others: List[Case] = [
            (int, {"multiple_of": 2, "strict": True}, 4, 3),
            (Decimal, {"gt": 0, "multiple_of": Decimal("0.1")}, Decimal("0.5"), Decimal("0.55")),
            (datetime, {"lt": noon}, noon - timedelta(seconds=1), noon),
        ]
        self.check(CASES + others, pydantic.Field, lambda hint: pydantic.create_model("One", x=(hint, ...)))

    def test_msgspec(self) -> None:
        msgspec = optional("msgspec")
        self.check(CASES, msgspec.Meta, lambda hint: msgspec.defstruct("One", [("x", hint)]))

    def test_a_union_may_have_one_type_twice(self) -> None:
        pydantic = optional("pydantic")
        model = pydantic.create_model("One", x=(Union[pydantic.PositiveInt, pydantic.NegativeInt], ...))
        self.stored(model(x=-1))
        self.assert_refused("cannot read", model.model_construct(x=0))
