"""The orders of the benchmarks as the models of three libraries, with each library's own JSON functions."""

import dataclasses
import json
from typing import Any, Callable, List, NamedTuple

import msgspec
import pydantic

FIELDS = [("id", int), ("user", str), ("item", str), ("price", float), ("quantity", int), ("paid", bool)]


class Library(NamedTuple):
    #: Follows `codec` and `library` in the names of the workloads.
    suffix: str
    model: Any
    dumps: Callable[[Any], Any]
    loads: Callable[[bytes], Any]


def libraries() -> List[Library]:
    fields: Any = {name: (hint, ...) for name, hint in FIELDS}
    model = pydantic.create_model("Order", **fields)
    plain, struct = dataclasses.make_dataclass("Order", FIELDS), msgspec.defstruct("Order", FIELDS)
    return [
        Library("", model, model.__pydantic_serializer__.to_json, model.__pydantic_validator__.validate_json),
        Library("_dataclass", plain, lambda order: json.dumps(vars(order)), lambda text: plain(**json.loads(text))),
        Library("_msgspec", struct, msgspec.json.Encoder().encode, msgspec.json.Decoder(struct).decode),
    ]
