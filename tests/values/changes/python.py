"""Writes and reads with old and new models of each Python library. `expected.py` describes them."""

from __future__ import annotations

import dataclasses
from datetime import datetime
from decimal import Decimal
from typing import Any, Callable, Iterator, Optional, Union

import hstreamdb.sync
import msgspec
import pydantic

LIBRARIES = ["dataclass", "pydantic", "msgspec", "pydantic JSON", "msgspec JSON"]
AT = "2026-01-31T23:30:00-05:00"
ID = ("id", int)


def optional(name: str) -> tuple[str, Any, None]:
    return name, Optional[str], None


def pydantic_model(name: str, fields: list[Any]) -> Any:
    return pydantic.create_model(name, **{field: (*rest, ...)[:2] for field, *rest in fields})


def event_summary(event: Any) -> str:
    return f"{type(event).__name__} {event.id}"


SUMMARIES: dict[str, Callable[[Any], str]] = {
    "old_order": lambda order: f"{order.id} {order.fax or '-'}",
    "new_order": lambda order: f"{order.id} {order.currency} {order.note or '-'}",
    "dollar_order": lambda order: order.currency,
    "regional_order": lambda order: order.region,
    "old_price": lambda price: str(price.amount),
    "new_price": lambda price: f"{price.amount} {price.at.timestamp():.0f}",
    "old_event": event_summary,
    "new_event": event_summary,
}


class Program:
    """Declares the models with one library."""

    def __init__(self, library: str, client: hstreamdb.sync.SyncClient) -> None:
        self.client, self.is_json = client, library.endswith("JSON")
        definers = {"dataclass": dataclasses.make_dataclass, "pydantic": pydantic_model, "msgspec": msgspec.defstruct}
        define: Any = definers[library.split()[0]]
        created, cancelled, refunded = (define(name, [ID]) for name in ("Created", "Cancelled", "Refunded"))
        with_coupon, gift = define("Created", [ID, optional("coupon")]), define("Gift", [("code", str)])
        # msgspec has no unions without tags.
        untagged = pydantic_model if library.startswith("msgspec") else define
        method = Union[untagged("Card", [("number", str)]), untagged("Cash", [optional("note")])]
        models = self.models = {
            "old_order": define("Order", [ID, optional("fax")]),
            "new_order": define("Order", [ID, ("currency", str, "EUR"), optional("note")]),
            "dollar_order": define("Order", [("currency", str, "USD")]),
            "regional_order": define("Order", [("region", str)]),
            "old_price": define("Price", [("amount", float), ("at", str)]),
            "new_price": define("Price", [("amount", Decimal), ("at", datetime)]),
            "created": created,
            "old_event": Union[created, cancelled],
            "new_event": Union[with_coupon, cancelled, refunded],
            "untagged_event": Union[with_coupon, cancelled],
            "old_payment": untagged("Payment", [ID, ("method", method)]),
            "new_payment": define("Payment", [ID, ("method", gift)]),
        }
        self.values = {
            "old_order": [models["old_order"](id=1, fax="123")],
            "new_order": [models["new_order"](id=2)],
            "old_price": [models["old_price"](amount=12.5, at=AT)],
            "new_price": [models["new_price"](amount=Decimal("12.5"), at=datetime.fromisoformat(AT))],
            "created": [created(id=1)],
            "old_event": [created(id=1), cancelled(id=2)],
            "new_event": [with_coupon(id=1, coupon="X"), refunded(id=3)],
            "new_payment": [models["new_payment"](id=1, method=gift(code="G"))],
        }

    def codec(self, model: str) -> Any:
        return hstreamdb.JsonCodec(self.models[model]) if self.is_json else self.models[model]

    def write(self) -> None:
        for stream, values in self.values.items():
            self.client.append_many(stream, values, codec=self.codec(stream))

    def read(self, reading: str) -> Iterator[str]:
        stream, model = reading.split(":")
        summary = SUMMARIES.get(model, lambda value: str(value.id))
        for batch in self.client.stream_reader(stream, until="latest", codec=self.codec(model)):
            for record in batch:
                try:
                    yield f"{reading} {summary(record.value())}"
                except hstreamdb.CodecError:
                    yield f"{reading} invalid"
