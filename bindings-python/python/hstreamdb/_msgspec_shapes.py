"""Reads the shape of a msgspec type from `msgspec.inspect`."""

import dataclasses
import datetime
import decimal
import importlib
import re
import uuid
from typing import Any, Dict

from ._shapes import (
    Anything,
    Checked,
    Choice,
    Entries,
    Field,
    Items,
    Model,
    Opaque,
    Row,
    Scalar,
    Shape,
    either,
    empty_model,
    is_plain_limit,
)

_SCALARS: Dict[str, type] = {
    "NoneType": type(None),
    "BoolType": bool,
    "IntType": int,
    "FloatType": float,
    "StrType": str,
    "BytesType": bytes,
    "DecimalType": decimal.Decimal,
    "DateTimeType": datetime.datetime,
    "DateType": datetime.date,
    "TimeType": datetime.time,
    "TimeDeltaType": datetime.timedelta,
    "UUIDType": uuid.UUID,
}
_COLLECTIONS: Dict[str, type] = {"ListType": list, "SetType": set, "FrozenSetType": frozenset, "VarTupleType": tuple}
#: The attributes of a scalar or a collection that are not constraints.
_STRUCTURE = ("item_type", "key_type", "value_type")


def shape_of(hint: Any) -> Shape:
    try:
        described = importlib.import_module("msgspec.inspect").type_info(hint)
    except (TypeError, NameError):
        # msgspec reports the unsupported type with the first record.
        return Opaque()
    return _shape(described, {})


def _shape(described: Any, known: Dict[int, Model]) -> Shape:
    """`known` lets a class refer to itself."""
    kind = type(described).__name__
    if kind in _SCALARS:
        return _constrained(described, Scalar(_SCALARS[kind]))
    if kind in _COLLECTIONS:
        return _constrained(described, Items(_COLLECTIONS[kind], _shape(described.item_type, known)))
    if kind == "DictType":
        return _constrained(described, Entries(_shape(described.key_type, known), _shape(described.value_type, known)))
    if kind == "AnyType":
        return Anything()
    if kind == "Metadata":
        return _shape(described.type, known)
    if kind == "UnionType":
        return either([_shape(each, known) for each in described.types], is_tagged=True)
    if kind == "LiteralType":
        return Choice(tuple(described.values))
    if kind == "EnumType":
        return Choice(tuple(described.cls), described.cls)
    if kind == "TupleType":
        return Row(tuple(_shape(each, known) for each in described.item_types))
    if kind in ("StructType", "DataclassType", "TypedDictType", "NamedTupleType"):
        return known.get(id(described)) or _model(described, known)
    return Opaque()


def _constrained(described: Any, shape: Shape) -> Shape:
    given = {name: getattr(described, name) for name in described.__struct_fields__ if name not in _STRUCTURE}
    limits = tuple(
        ("test", re.compile(bound).search) if name == "pattern" else (name, bound)
        for name, bound in given.items()
        if bound is not None
    )
    are_known = all(name == "test" or is_plain_limit(shape, name, bound) for name, bound in limits)
    return Checked(shape, limits if are_known else None) if limits else shape


def _model(described: Any, known: Dict[int, Model]) -> Model:
    cls = getattr(described.cls, "__origin__", described.cls)
    model = known[id(described)] = empty_model(cls)
    if hasattr(cls, "__struct_config__"):
        config = cls.__struct_config__
        model.is_plain = not (config.omit_defaults or config.array_like or hasattr(cls, "__post_init__"))
        model.is_positional = cls.__match_args__ == cls.__struct_fields__
        model.extra = "forbid" if config.forbid_unknown_fields else "ignore"
        model.tag = None if described.tag_field is None else (described.tag_field, described.tag)
    for field in described.fields:
        shape = _shape(field.type, known)
        model.fields.append(Field(field.name, field.encode_name, shape, field.required, default=field.default))
    if dataclasses.is_dataclass(cls):
        # msgspec lists the required fields first.
        order = [field.name for field in dataclasses.fields(cls)]
        model.is_plain = model.is_plain and len(order) == len(model.fields)
        model.fields.sort(key=lambda field: order.index(field.attribute))
    return model
