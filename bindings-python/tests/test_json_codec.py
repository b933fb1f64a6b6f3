"""Tests `JsonCodec` against the JSON round trip of each library."""

import pickle
import unittest
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any, Dict, List, Optional, Union
from uuid import UUID

import hstreamdb
from hstreamdb import JsonCodec, ReceivedRecord, StrictCodec
from seeding import seeds
from subscription_case import SubscriptionCase, optional
from test_generated_models import MODELS, Color, Dataclasses, Msgspec
from test_models import Closed, Created, ModelCase, Page, read, typing_form

LATE = datetime(2026, 1, 31, 23, 30, tzinfo=timezone(timedelta(hours=-5)))


class Pydantic(ModelCase):
    def setUp(self) -> None:
        self.pydantic = optional("pydantic")
        self.define = self.pydantic.create_model

    def test_records_and_values_are_those_of_pydantic(self) -> None:
        pydantic = self.pydantic

        class Order(pydantic.BaseModel):
            card: str
            token: pydantic.SecretStr
            at: datetime
            extra: Dict[str, Any]
            email: Optional[str] = None
            cache: int = pydantic.Field(0, exclude=True)

            @pydantic.field_serializer("card", "token", when_used="json")
            def shown(self, value: Any) -> Any:
                return "***" if isinstance(value, str) else value.get_secret_value()

            @pydantic.computed_field
            def total(self) -> int:
                return 7

        extra = {"z": UUID(int=1), "y": Color.RED, "x": (1, 2.0), "w": datetime.min, "v": {"$date": "2026-01-31"}}
        order = Order(card="4242", token="t", at=LATE, extra=extra, cache=1)
        for options in {}, {"exclude_unset": True}, {"exclude": {"email"}, "indent": 1}:
            record = ReceivedRecord(order, codec=JsonCodec(Order, **options))
            back, expected = record.value(), Order.model_validate_json(order.model_dump_json(**options))
            self.assertEqual(record.payload.decode(), order.model_dump_json(**options))
            self.assertEqual((repr(back), back.model_fields_set), (repr(expected), expected.model_fields_set))
        self.assertEqual((back.card, back.token, back.at.day, list(back.extra)), ("***", order.token, 31, list(extra)))
        self.assert_refused('field "card"', order, StrictCodec(JsonCodec(Order)))

    def test_aliases_are_read_back(self) -> None:
        field, path = self.pydantic.Field, self.pydantic.AliasPath("ages", 1)
        user = self.define(
            "User", id=(int, field(0, serialization_alias="ID")), age=(int, field(0, validation_alias=path))
        )
        self.assertEqual(self.stored(user(id=7, ages=[0, 8]), JsonCodec(user)), {"ID": 7, "age": 8})

    def test_each_codec_reads_the_records_of_the_other(self) -> None:
        price = self.define("Price", amount=(Decimal, ...), at=(datetime, ...), id=(int, ...))
        value, union = price(amount="1.10", at=LATE, id=2**70), Union[price, self.define("Other")]
        for codecs in (price, JsonCodec(price)), (union, JsonCodec(union)):
            for writer, reader in codecs, reversed(codecs):
                self.assertEqual(ReceivedRecord(ReceivedRecord(value, codec=writer), codec=reader).value(), value)

    def test_a_union_stores_the_name_or_the_discriminator(self) -> None:
        literal = typing_form("Literal")
        first, second = (self.define(name, __config__={"extra": "forbid"}, id=(int, 0)) for name in "AB")
        codec = JsonCodec(Union[first, second], exclude_unset=True)
        self.assertEqual(self.stored(second(id=1), codec), {"type": "B", "id": 1})
        self.assertEqual(self.stored(second(), codec), {"type": "B"})
        self.assertEqual(read(b'{"id": 1, "type": "B"}', codec), second(id=1))
        first, second = (self.define(kind.upper(), id=(int, 0), kind=(literal[kind], kind)) for kind in "ab")
        tagged = JsonCodec(Union[first, second], exclude_unset=True)
        for value in second(id=1), second(id=1, kind="b"):
            self.assertEqual(self.stored(value, tagged), {"kind": "b", "id": 1})
        for text in b'{"type":"C","kind":"c"}', b'{"id":1}', b"[]", b"7", b"\xff", b"":
            for each in codec, tagged:
                self.assertRaises(hstreamdb.CodecError, read, text, each)

    def test_another_class_names_its_library(self) -> None:
        codec = JsonCodec(Union[Page[Created], Page[Closed]], library="pydantic")
        record = ReceivedRecord(Page([Closed(1)]), codec=codec)
        self.assertEqual(pickle.loads(pickle.dumps(record)).value(), Page([Closed(1)]))
        self.assertRaisesRegex(TypeError, "add library=", read, {}, JsonCodec(Created))

    def test_refusals(self) -> None:
        user, numbers = self.define("User", id=(int, ...)), self.pydantic.TypeAdapter(List[int])
        self.assert_refused("expected User, got Created", Created(1), JsonCodec(user))
        self.assert_refused("cannot read its JSON back", user(id=1), JsonCodec(user, exclude={"id"}))
        self.assert_refused("a record has named fields", [1], JsonCodec(numbers))
        self.assertRaisesRegex(TypeError, "'unset'.*exclude_unset", read, {}, JsonCodec(user, unset=True))
        self.assertRaises(hstreamdb.CodecError, read, b'{"id": "1"}', JsonCodec(user, strict=True))


class OtherLibraries(ModelCase):
    def test_msgspec(self) -> None:
        msgspec = optional("msgspec")
        fields = [
            ("at", datetime),
            ("z", complex),
            ("fee", Decimal),
            ("day", Union[date, msgspec.UnsetType], msgspec.UNSET),
        ]
        patch = msgspec.defstruct("Patch", fields)
        codec = JsonCodec(patch, enc_hook=str, dec_hook=lambda cls, text: cls(text), decimal_format="number")
        value = patch(LATE, 1j, Decimal("1.5"))
        self.assertEqual(self.stored(value, codec), {"at": LATE.isoformat(), "z": "1j", "fee": 1.5})
        self.assertEqual(read({"at": LATE, "z": "1j", "fee": value.fee}, codec), value)

    def test_protobuf(self) -> None:
        method = optional("google.protobuf.api_pb2").Method
        value, codec = method(name="a", request_streaming=True), JsonCodec(method, preserving_proto_field_name=True)
        self.assertEqual(self.stored(value, codec), {"name": "a", "request_streaming": True})
        self.assertEqual(read({"name": "a", "requestStreaming": True, "added": LATE}, codec), value)
        self.assertRaises(hstreamdb.CodecError, read, value.SerializeToString(), codec)


class Sql(SubscriptionCase):
    def test_declared_columns_give_the_text_its_types(self) -> None:
        sale, name = optional("pydantic").create_model("Sale", price=(Decimal, ...), at=(datetime, ...)), "json_sales"
        self.client.execute("CREATE STREAM %s (price DECIMAL(12,2), at TIMESTAMPTZ)" % name)
        self.addCleanup(self.client.delete_stream, name)
        sales = [sale(price="1.10", at=LATE), sale(price="2.20", at="2026-02-01T00:00:00Z")]
        self.client.append_many(name, sales, codec=JsonCodec(sale))
        rows = self.client.select("SELECT SUM(price) AS total, MAX(at) AS at FROM %s" % name).all()
        self.assertEqual(rows, [{"total": Decimal("3.30"), "at": LATE}])


class GeneratedModels(unittest.TestCase):
    def check(self, generator: Any, library: str, functions: Any) -> None:
        compared = 0
        for seed in seeds(MODELS):
            model = generator(seed).model(2)
            value, codec, (dump, load) = model.sample(), JsonCodec(model.hint, library=library), functions(model.hint)
            with self.subTest(seed=seed, value=value):
                try:
                    expected = dump(value), load(dump(value))
                except Exception:
                    self.assertRaises(hstreamdb.InvalidArgumentError, ReceivedRecord, value, codec=codec)
                    continue
                record = ReceivedRecord(value, codec=codec)
                self.assertEqual((record.payload, record.value()), expected)
                compared += 1
        self.assertGreater(compared, MODELS / 2)

    def test_pydantic(self) -> None:
        adapter = optional("pydantic").TypeAdapter
        self.check(Dataclasses, "pydantic", lambda hint: (adapter(hint).dump_json, adapter(hint).validate_json))

    def test_msgspec(self) -> None:
        library = optional("msgspec").json
        self.check(Msgspec, "msgspec", lambda hint: (library.encode, library.Decoder(hint).decode))
