"""Tests that a record is not silently read as another class when the codecs of its writer and its reader differ."""

from dataclasses import make_dataclass
from typing import Any, Dict, Generic, List, Optional, Tuple, Union

import hstreamdb
from hstreamdb import ReceivedRecord
from subscription_case import optional
from test_models import Closed, Created, ModelCase, Page, T, read, typing_form


def kind_of(name):
    return make_dataclass(name, [("id", int), ("kind", typing_form("Literal")[name.lower()], name.lower())])


def passed(value, writer, reader):
    return read(ReceivedRecord(value, codec=writer).json(), reader)


class DifferentCodecs(ModelCase):
    def assert_invalid(self, message, *arguments):
        self.assertRaisesRegex(hstreamdb.CodecError, message, passed, *arguments)

    def test_a_default_does_not_replace_the_discriminator(self):
        paid, void, lost = map(kind_of, ["Paid", "Void", "Lost"])
        reader = Union[paid, void]
        self.assert_invalid('"type": expected one of Paid, Void', Closed(1), Union[paid, void, Closed], reader)
        self.assert_invalid('"kind": expected one of', Closed(1), Closed, reader)
        self.assert_invalid('"kind": expected one of', lost(1), Union[paid, lost], Union[paid, Closed])
        self.assertEqual(passed(void(1), Union[paid, void, Closed], reader), void(1))
        self.assertEqual(passed(void(1), reader, Union[Closed, paid, void]), void(1))

    def test_an_omitted_discriminator_is_replaced_by_the_name(self):
        define, literal = optional("msgspec").defstruct, typing_form("Literal")
        first, second = (define(kind.upper(), [("kind", literal[kind], kind)], omit_defaults=True) for kind in "ab")
        self.assertEqual(self.stored(second(), Union[first, second]), {"type": "B"})

    def test_a_new_member_with_a_field_named_type(self):
        dispute = make_dataclass("Dispute", [("id", int), ("type", str)])
        reader = Union[dispute, Created, Closed]
        self.assertEqual(passed(Closed(1), Union[Created, Closed], reader), Closed(1))
        self.assertEqual(passed(dispute(1, "fraud"), dispute, reader), dispute(1, "fraud"))
        self.stored(dispute(1, "Closed"), reader)

    def test_a_tie_is_invalid(self):
        self.assert_invalid("fits Created and Closed equally well", Closed(1), None, Union[Created, Closed])

    def test_a_type_adapter_names_members_with_the_same_fields(self):
        pydantic = optional("pydantic")
        first, second = (pydantic.create_model(name, id=(int, ...)) for name in ("First", "Second"))
        other = pydantic.create_model("Other", name=(str, ...))
        writer, reader = pydantic.TypeAdapter(Union[second, first, other]), pydantic.TypeAdapter(Union[first, second])
        self.assertEqual(passed(second(id=1), writer, reader), second(id=1))
        self.assertEqual(self.stored(other(name="a"), writer), {"name": "a"})
        self.assertEqual(read({"id": 1}, reader), first(id=1))

    def test_a_single_class_checks_the_name_only_if_it_declares_it(self):
        cls = make_dataclass("Capture", [("id", int)])
        self.assertEqual(read({"id": 1, "type": "Refund"}, cls), cls(1))
        strict = make_dataclass("Created", [("id", int), ("type", typing_form("Literal")["Created"])])
        self.assert_invalid('field "type"', Closed(1), Union[Created, Closed], strict)

    def test_generic_members(self):
        codec = Union[Page[Created], Page[Closed]]
        self.assertEqual(self.stored(Page([Closed(1)]), codec)["type"], "Page[Closed]")
        self.stored(Page([Created(1)]), codec)
        self.stored(Page([]), codec)
        self.assert_invalid('field "type"', Page([Closed(1)]), codec, Union[Page[Created], Closed])

    def test_a_pydantic_envelope_without_its_argument(self):
        class Envelope(optional("pydantic").BaseModel, Generic[T]):
            data: T

        for codec in Envelope[Closed], Union[Envelope[Created], Envelope[Closed]]:
            self.assertEqual(passed(Envelope(data=Closed(1)), codec, codec), Envelope[Closed](data=Closed(1)))


class ChangedDataclasses(ModelCase):
    """`tests/values/changes` has the changes that every language can make."""

    def define(self, name: str, *fields: Any) -> Any:
        return make_dataclass(name, fields)

    def codec(self, hint: Any) -> Any:
        return hint

    def passed(self, value: Any, writer: Any, reader: Any) -> Any:
        record = ReceivedRecord(value, codec=self.codec(writer))
        return ReceivedRecord(record, codec=self.codec(reader)).value()

    def test_a_record_without_a_name_is_read_as_the_best_fit(self) -> None:
        old, cancelled = self.define("Created", ("id", int)), self.define("Cancelled", ("id", int))
        new = self.define("Created", ("id", int), ("coupon", str, ""))
        self.assertEqual(self.passed(old(id=1), old, Union[new, cancelled]), cancelled(id=1))
        others = self.define("Paid", ("id", int), ("cents", int)), self.define("Named", ("id", List[int]))
        self.assertEqual(self.passed(old(id=1), old, Union[(old, *others)]), old(id=1))

    def test_an_unknown_member_within_a_record_is_read_as_one_that_fits(self) -> None:
        card, cash = self.define("Card", ("number", str)), self.define("Cash", ("note", str, ""))
        gift = self.define("Gift", ("code", str))
        for hint, place in [
            (lambda each: Optional[each], lambda each: each),
            (lambda each: Dict[str, List[each]], lambda each: {"a": [each]}),
            (lambda each: Tuple[int, each], lambda each: (1, each)),
        ]:
            old, new = (
                self.define("Order", ("x", hint(each))) for each in (Union[card, cash], Union[card, cash, gift])
            )
            self.passed(new(x=place(card(number="1"))), new, old)
            self.assertEqual(self.passed(new(x=place(gift(code="G"))), new, old).x, place(cash()))

    def test_a_new_field_named_type_reads_the_stored_name(self) -> None:
        old, cancelled = self.define("Created", ("id", int)), self.define("Cancelled", ("id", int))
        new, constant = (self.define("Created", ("id", int), ("type", str, each)) for each in ("standard", "Created"))
        for reader in new, Union[cancelled, new]:
            self.passed(new(id=1), reader, reader)
            self.assertIs(type(self.passed(old(id=1), Union[old, cancelled], reader)), new)
        self.passed(old(id=1), Union[old, cancelled], constant)

    def test_a_class_that_forbids_unknown_fields_takes_its_own_name(self) -> None:
        define = optional("pydantic").create_model
        created, closed = (
            define(name, __config__={"extra": "forbid"}, id=(int, ...)) for name in ("Created", "Closed")
        )
        self.assertEqual(self.passed(created(id=1), Union[created, closed], created), created(id=1))
        self.assertRaises(hstreamdb.CodecError, self.passed, closed(id=1), Union[created, closed], created)


class ChangedPydanticModels(ChangedDataclasses):
    def define(self, name: str, *fields: Any) -> Any:
        return optional("pydantic").create_model(name, **{field: (*rest, ...)[:2] for field, *rest in fields})


class ChangedJson(ChangedPydanticModels):
    def codec(self, hint: Any) -> Any:
        return hstreamdb.JsonCodec(hint)
