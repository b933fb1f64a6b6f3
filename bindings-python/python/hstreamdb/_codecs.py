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
from typing import Any, Callable, Dict, NamedTuple, Optional

from . import _annotations, _msgspec_shapes, _pydantic_shapes
from ._annotations import bare, class_of, is_named_tuple, is_typed_dict, is_union
from ._event_types import naming_twins, union_encoder, warning_of_others
from ._json_serializers import warn_of_skipped
from ._numbers import digit_restorer
from ._plans import Plan, can_build, plan_of
from ._restoring import needs_restoring, restorer
from ._round_trip import RoundTrip
from ._shapes import Choice, Convert, Either, Foreign, Items, Opaque, Row, Scalar, Shape, generic_origin
from ._unions import Members
from ._validation import validator
from .codec import StrictCodec


class _Unconverted:
    """Carries a value that msgspec does not know through its encoder."""

    def __init__(self, value: Any) -> None:
        self.value = value


#: The types that msgspec leaves to the extension.
_NATIVE = (
    bytes,
    bytearray,
    memoryview,
    datetime.datetime,
    datetime.date,
    datetime.time,
    datetime.timedelta,
    decimal.Decimal,
    uuid.UUID,
    _Unconverted,
)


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


class _Converter(NamedTuple):
    """A type with the functions of its library."""

    shape: Shape
    encode: Convert
    decode: Convert


def adapt(codec: Any) -> Adapter:
    """Raises `TypeError` for an unsupported codec, or a dataclass with an unsupported field."""
    if isinstance(codec, StrictCodec):
        adapter = adapt(codec.model)
        if adapter.verify is None:
            raise TypeError("StrictCodec: expected a model with declared fields; got %r" % (codec.model,))
        return adapter._replace(verify=functools.partial(adapter.verify, is_strict=True))
    if _is_instance(codec, "pydantic.type_adapter", "TypeAdapter"):
        return _of_type_adapter(codec)
    hint = bare(codec)
    cls = class_of(hint)
    if hint is dict:
        return Adapter(_dict, lambda fields: fields, True)
    if is_union(hint):
        # Unions are equal in any order, but the order decides between members that fit equally well.
        return _of_union(hint, hint.__args__)
    if _is_subclass(cls, "google.protobuf.message", "Message"):
        encode = _checking(cls, lambda message: message.SerializeToString())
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
    return cls if _is_model(cls) or _is_subclass(cls, "google.protobuf.message", "Message") else None


def simplify(value: Any) -> Any:
    """Converts a value that the extension cannot store to one that is closer to JSON. Raises `TypeError` otherwise."""
    cls: type = type(value)
    if isinstance(value, (enum.Enum, _Unconverted)):
        return value.value
    if _is_library_model(cls):
        return _of_library(cls).encode(value)
    if dataclasses.is_dataclass(cls):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(cls)}
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, collections.deque):
        return list(value)
    if _is_instance(value, "numpy", "generic") or _is_instance(value, "numpy", "ndarray"):
        return _from_numpy(sys.modules["numpy"], value)
    if value is getattr(sys.modules.get("pandas"), "NA", None):
        return None
    if hasattr(value, "__index__"):
        return int(value)
    if _is_instance(value, "zoneinfo", "ZoneInfo") and value.key is not None:
        return value.key
    if hasattr(value, "get_secret_value"):
        remedy = 'give the field a serializer that reveals it, without when_used="json"'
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


def _is_instance(value: Any, module: str, name: str) -> bool:
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


def _is_subclass(cls: Any, module: str, name: str) -> bool:
    return isinstance(cls, type) and issubclass(cls, getattr(sys.modules.get(module), name, ()))


def _is_library_model(cls: Any) -> bool:
    return isinstance(cls, type) and (hasattr(cls, "__pydantic_validator__") or _is_subclass(cls, "msgspec", "Struct"))


def _is_model(cls: Any) -> bool:
    return _is_library_model(cls) or (isinstance(cls, type) and dataclasses.is_dataclass(cls))


def _checking(cls: type, encode: Convert) -> Convert:
    origin = generic_origin(cls)

    def encode_instance(value: Any) -> Any:
        if not isinstance(value, cls) and type(value) is not origin:
            raise TypeError("expected %s, got %s" % (cls.__name__, type(value).__name__))
        return encode(value)

    return encode_instance


_dict = _checking(dict, lambda fields: fields)


def _adapter(converter: _Converter) -> Adapter:
    shape, encode, decode = converter

    def encode_fields(value: Any) -> Any:
        fields = encode(value)
        if not isinstance(fields, dict):
            reason = "a record has named fields, but the %s is stored as %s; make it the field of a class"
            raise TypeError(reason % (type(value).__name__, type(fields).__name__))
        return fields

    verify = RoundTrip(shape, encode_fields, decode, simplify, field_name).verify
    read = decode if isinstance(shape, Either) and shape.is_codec else warning_of_others(shape, decode)
    return Adapter(encode_fields, read, True, verify, plan_of(shape), can_build(shape), digit_restorer(shape))


def _encoder(cls: Any) -> Convert:
    """Returns the function for the fields of a record of this class."""
    if _is_library_model(cls):
        return _checking(cls, _of_library(cls).encode)
    if is_typed_dict(cls):
        return _dict
    if is_named_tuple(cls):
        return _checking(cls, lambda value: dict(zip(cls._fields, value)))
    names = [field.name for field in dataclasses.fields(cls)]
    return _checking(cls, lambda value: {name: getattr(value, name) for name in names})


@functools.lru_cache(maxsize=1024)
def _of_class(hint: Any) -> Adapter:
    cls = class_of(hint)
    if _is_library_model(cls):
        converter = _of_library(hint)
        return _adapter(converter._replace(encode=_checking(cls, converter.encode)))
    shape = _annotations.shape_of(hint, _foreign)
    return _adapter(_Converter(shape, _encoder(cls), validator(shape)))


@functools.lru_cache(maxsize=1024)
def _of_union(hint: Any, _order: Any) -> Adapter:
    shape = _annotations.shape_of(hint, _foreign)
    union = Either(shape.members if isinstance(shape, Either) else (shape,), is_codec=True)
    members = Members(union)
    if len(members.models) < len(union.members):
        raise TypeError("codec: every member of %r must be a class with named fields" % (hint,))
    encoders = {model.cls: _encoder(model.cls) for model in members.models.values()}
    return _adapter(_Converter(union, union_encoder(members, encoders), validator(union)))


@functools.lru_cache(maxsize=1024)
def _of_type_adapter(model: Any) -> Adapter:
    converter = _of_pydantic(model)
    return _adapter(converter._replace(encode=naming_twins(converter.shape, converter.encode)))


def _foreign(hint: Any) -> Optional[Shape]:
    if not _is_library_model(class_of(hint)):
        return None
    converter = _of_library(hint)
    return Foreign(converter.shape, converter.decode)


@functools.lru_cache(maxsize=1024)
def _of_library(hint: Any) -> _Converter:
    """pydantic takes every class that is not a `Struct`."""
    if _is_subclass(class_of(hint), "msgspec", "Struct"):
        return _of_msgspec(sys.modules["msgspec"], hint)
    return _of_pydantic(sys.modules["pydantic"].TypeAdapter(hint))


def _member_decoder(cls: type) -> Convert:
    return _of_library(cls).decode


def _of_pydantic(model: Any) -> _Converter:
    core = sys.modules["pydantic_core"]
    try:
        # This builds a deferred schema.
        shape = _pydantic_shapes.shape_of(dict(model.core_schema))
        warn_of_skipped(dict(model.core_schema))
    except sys.modules["pydantic"].PydanticUserError:
        # The model refers to a class that is not defined yet.
        shape = Opaque()
    rename = restorer(shape, _member_decoder, ()) if needs_restoring(shape) else None
    restore = restorer(shape, _member_decoder, (Scalar, Choice, Items, Row))
    validate = model.validator.validate_python

    def decode(fields: Dict[str, Any]) -> Any:
        try:
            return validate(fields if rename is None else rename(fields))
        except core.ValidationError:
            restored = restore(fields)
        try:
            return validate(restored)
        except core.ValidationError as error:
            # A strict model builds a dataclass, and the types that only pydantic knows, only from JSON.
            try:
                return model.validate_json(core.to_json(restored, by_alias=True))
            except (ValueError, core.PydanticSerializationError):
                raise error from None

    # A value of the wrong type is an error when it is read back, so it needs no warning.
    return _Converter(
        shape, functools.partial(model.dump_python, by_alias=True, round_trip=True, warnings=False), decode
    )


def _of_msgspec(msgspec: Any, hint: Any) -> _Converter:
    shape = _msgspec_shapes.shape_of(hint)
    restore = restorer(shape, _member_decoder, (Scalar,))

    def decode(fields: Dict[str, Any]) -> Any:
        try:
            return msgspec.convert(fields, hint, str_keys=True)
        except msgspec.ValidationError:
            restored = restore(fields)
        return msgspec.convert(restored, hint, str_keys=True)

    encode = functools.partial(msgspec.to_builtins, builtin_types=_NATIVE, str_keys=True, enc_hook=_Unconverted)
    return _Converter(shape, encode, decode)


def _parse_message(cls: Any, payload: Any) -> Any:
    if not isinstance(payload, bytes):
        raise TypeError("expected a raw record with a %s message, got a structured record" % cls.__name__)
    return cls.FromString(payload)
