"""Adapts the classes that the `codec` option takes. A library is imported only if the application has imported it."""

import collections
import dataclasses
import datetime
import decimal
import enum
import functools
import json
import sys
import uuid
from collections.abc import Mapping
from typing import Any, Callable, NamedTuple, Optional

from . import _annotations
from ._annotations import bare, class_of, is_named_tuple, is_typed_dict, is_union
from ._event_types import event_union, name_remover, naming_twins, union_encoder
from ._json_codec import json_functions
from ._libraries import (
    Converter,
    Unconverted,
    checking,
    foreign,
    is_instance,
    is_library_model,
    is_subclass,
    of_library,
    of_pydantic,
)
from ._numbers import digit_restorer
from ._plans import Plan, can_build, plan_of
from ._round_trip import RoundTrip
from ._shapes import Convert
from ._unions import Members
from ._validation import validator
from .codec import JsonCodec, StrictCodec


class Adapter(NamedTuple):
    """A codec as the extension calls it."""

    encode: Convert
    decode: Convert
    #: Whether `decode` needs fields. The extension then parses a raw record as a JSON object.
    needs_fields: bool
    #: `RoundTrip.verify`, if the codec has declared types.
    verify: Optional[Callable[..., Any]] = None
    plan: Optional[Plan] = None
    #: Whether the plan can also build the values.
    plan_reads: bool = False
    #: Takes the fields of a raw record and its JSON text, and restores the digits that floats have lost.
    with_digits: Optional[Callable[[Any, bytes], Any]] = None
    #: For fields that name no class, this gives the result of `decode` or fails, without any Python code.
    validate: Optional[Convert] = None


def adapt(codec: Any) -> Adapter:
    """Raises `TypeError` for an unsupported codec, or a dataclass with an unsupported field."""
    if isinstance(codec, JsonCodec):
        return Adapter(*json_functions(codec, is_strict=False), False)
    if isinstance(codec, StrictCodec) and isinstance(codec.model, JsonCodec):
        return Adapter(*json_functions(codec.model, is_strict=True), False)
    if isinstance(codec, StrictCodec):
        adapter = adapt(codec.model)
        if adapter.verify is None:
            raise TypeError("StrictCodec: expected a model with declared fields; got %r" % (codec.model,))
        return adapter._replace(verify=functools.partial(adapter.verify, is_strict=True))
    if is_instance(codec, "pydantic.type_adapter", "TypeAdapter"):
        return _of_type_adapter(codec)
    hint = bare(codec)
    cls = class_of(hint)
    if hint is dict:
        return Adapter(_dict, lambda fields: fields, True)
    if is_union(hint):
        # Unions are equal in any order, but the order decides between members that fit equally well.
        return _of_union(hint, hint.__args__)
    if is_subclass(cls, "google.protobuf.message", "Message"):
        encode = checking(cls, lambda message: message.SerializeToString())
        return Adapter(encode, functools.partial(_parse_message, cls), False)
    if _is_model(cls) or is_typed_dict(cls) or is_named_tuple(cls):
        return _of_class(hint)
    if not isinstance(cls, type) and all(callable(getattr(codec, name, None)) for name in ("encode", "decode")):
        return Adapter(codec.encode, codec.decode, False)
    raise TypeError(
        "codec: expected a dataclass, a pydantic 2 model, a msgspec Struct, a TypedDict, a NamedTuple, a union of "
        "these, a protobuf message class, dict, or an instance with the methods encode and decode; got %r" % (codec,)
    )


def model_of(value: Any) -> Optional[type]:
    """Returns the class of a value, if the value needs no other codec."""
    cls = type(value)
    return cls if _is_model(cls) or is_subclass(cls, "google.protobuf.message", "Message") else None


def simplify(value: Any) -> Any:
    """Converts a value that the extension cannot store to one that is closer to JSON. Raises `TypeError` otherwise."""
    cls: type = type(value)
    if isinstance(value, (enum.Enum, Unconverted)):
        return value.value
    if is_library_model(cls):
        return of_library(cls).encode(value)
    if dataclasses.is_dataclass(cls):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(cls)}
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, collections.deque):
        return list(value)
    if is_instance(value, "numpy", "generic") or is_instance(value, "numpy", "ndarray"):
        return _from_numpy(sys.modules["numpy"], value)
    if value is getattr(sys.modules.get("pandas"), "NA", None):
        return None
    if hasattr(value, "__index__"):
        return int(value)
    if is_instance(value, "zoneinfo", "ZoneInfo") and value.key is not None:
        return value.key
    if hasattr(value, "get_secret_value"):
        remedy = 'give the field a serializer that reveals it; one with when_used="json" needs hstreamdb.JsonCodec'
        raise TypeError("a %s is not stored by itself; %s" % (cls.__name__, remedy))
    if cls.__module__.startswith(("pydantic", "ipaddress", "pathlib")):
        return str(value)
    raise TypeError("a value of type %s cannot be stored; convert it first" % cls.__name__)


def field_name(key: Any) -> str:
    """Returns the name under which the key of a dict is stored. Raises `TypeError` if it has none."""
    if isinstance(key, str):
        return key
    if key is None or isinstance(key, (int, float)):
        return json.dumps(key)
    if isinstance(key, (datetime.date, datetime.time)):
        return key.isoformat()
    if isinstance(key, (uuid.UUID, decimal.Decimal, datetime.timedelta)):
        return str(key)
    try:
        return field_name(simplify(key))
    except TypeError:
        raise TypeError("a key of type %s cannot be a field name" % type(key).__name__) from None


def _from_numpy(numpy: Any, value: Any) -> Any:
    kind = value.dtype.kind
    if value.ndim > 0:
        return list(value) if kind in "mM" else value.tolist()
    if kind == "V" or value.dtype.type in (numpy.longdouble, numpy.clongdouble):
        raise TypeError("a value of the dtype %s cannot be stored; convert it first" % value.dtype)
    simple = value.item()
    if kind not in "mM" or not isinstance(simple, int):
        return simple
    # `item` returns a count if the unit or the range does not fit the class of `datetime`.
    coarse = value.astype(kind + "8[us]")
    if coarse == value and not isinstance(coarse.item(), int):
        return coarse.item()
    if kind == "m":
        raise ValueError("an INTERVAL has no nanoseconds; round the duration to microseconds")
    return str(value)


def _is_model(cls: Any) -> bool:
    return is_library_model(cls) or (isinstance(cls, type) and dataclasses.is_dataclass(cls))


_dict = checking(dict, lambda fields: fields)


def _adapter(converter: Converter) -> Adapter:
    shape, encode, decode, _ = converter

    def encode_fields(value: Any) -> Any:
        fields = encode(value)
        if not isinstance(fields, dict):
            reason = "a record has named fields, but the %s is stored as %s; make it the field of a class"
            raise TypeError(reason % (type(value).__name__, type(fields).__name__))
        return fields

    verify = RoundTrip(shape, encode_fields, decode, simplify, field_name).verify
    plan = plan_of(shape)
    # A model with a plan runs no code of the application, so a failed attempt has no effects.
    validate = converter.validate if plan else None
    remove_name = name_remover(shape)
    read = decode if remove_name is None else lambda fields: decode(remove_name(fields))
    return Adapter(encode_fields, read, True, verify, plan, can_build(shape), digit_restorer(shape), validate)


def _encoder(cls: Any) -> Convert:
    """Returns the function for the fields of a record of this class."""
    if is_library_model(cls):
        return checking(cls, of_library(cls).encode)
    if is_typed_dict(cls):
        return _dict
    if is_named_tuple(cls):
        return checking(cls, lambda value: dict(zip(cls._fields, value)))
    names = [field.name for field in dataclasses.fields(cls)]
    return checking(cls, lambda value: {name: getattr(value, name) for name in names})


@functools.lru_cache(maxsize=1024)
def _of_class(hint: Any) -> Adapter:
    cls = class_of(hint)
    if is_library_model(cls):
        converter = of_library(hint)
        return _adapter(converter._replace(encode=checking(cls, converter.encode)))
    shape = _annotations.shape_of(hint, foreign)
    return _adapter(Converter(shape, _encoder(cls), validator(shape)))


@functools.lru_cache(maxsize=1024)
def _of_union(hint: Any, _order: Any) -> Adapter:
    union = event_union(hint, _annotations.shape_of(hint, foreign))
    members = Members(union)
    encoders = {model.cls: _encoder(model.cls) for model in members.models.values()}
    return _adapter(Converter(union, union_encoder(members, encoders), validator(union)))


@functools.lru_cache(maxsize=1024)
def _of_type_adapter(model: Any) -> Adapter:
    converter = of_pydantic(model)
    return _adapter(converter._replace(encode=naming_twins(converter.shape, converter.encode)))


def _parse_message(cls: Any, payload: Any) -> Any:
    if not isinstance(payload, bytes):
        raise TypeError("expected a raw record with a %s message, got a structured record" % cls.__name__)
    return cls.FromString(payload)
