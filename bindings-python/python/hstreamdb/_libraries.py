"""Converts the classes of pydantic and msgspec to and from the fields of a structured record."""

import datetime
import decimal
import functools
import sys
import uuid
from typing import Any, Dict, NamedTuple, Optional

from . import _msgspec_shapes, _pydantic_shapes
from ._annotations import class_of
from ._json_serializers import warning_of_skipped
from ._restoring import needs_restoring, restorer
from ._shapes import Choice, Convert, Foreign, Items, Row, Scalar, Shape, generic_origin


class Unconverted:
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
    Unconverted,
)


class Converter(NamedTuple):
    """A type with the functions of its library."""

    shape: Shape
    encode: Convert
    decode: Convert
    #: The first attempt of `decode`, if that is a function of the library.
    validate: Optional[Convert] = None


def is_instance(value: Any, module: str, name: str) -> bool:
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


def is_subclass(cls: Any, module: str, name: str) -> bool:
    return isinstance(cls, type) and issubclass(cls, getattr(sys.modules.get(module), name, ()))


def is_library_model(cls: Any) -> bool:
    return isinstance(cls, type) and (hasattr(cls, "__pydantic_validator__") or is_subclass(cls, "msgspec", "Struct"))


def checking(cls: type, encode: Convert) -> Convert:
    origin = generic_origin(cls)

    def encode_instance(value: Any) -> Any:
        if not isinstance(value, cls) and type(value) is not origin:
            raise TypeError("expected %s, got %s" % (cls.__name__, type(value).__name__))
        return encode(value)

    return encode_instance


def foreign(hint: Any) -> Optional[Shape]:
    if not is_library_model(class_of(hint)):
        return None
    converter = of_library(hint)
    return Foreign(converter.shape, converter.decode)


@functools.lru_cache(maxsize=1024)
def of_library(hint: Any) -> Converter:
    """pydantic takes every class that is not a `Struct`."""
    if is_subclass(class_of(hint), "msgspec", "Struct"):
        return of_msgspec(sys.modules["msgspec"], hint)
    return of_pydantic(sys.modules["pydantic"].TypeAdapter(hint))


def _member_decoder(cls: type) -> Convert:
    return of_library(cls).decode


def core_schema(model: Any) -> Dict[str, Any]:
    """Returns the schema of a `TypeAdapter`."""
    try:
        # This builds a deferred schema.
        return dict(model.core_schema)
    except sys.modules["pydantic"].PydanticUserError:
        # The model refers to a class that is not defined yet.
        return {"type": "unknown"}


def with_options(function: Any, options: Dict[str, Any]) -> Convert:
    bound: Convert = functools.partial(function, **options) if options else function
    return bound


def of_pydantic(model: Any, **options: Any) -> Converter:
    """Takes a `TypeAdapter`, and options for its validation."""
    core, schema = sys.modules["pydantic_core"], core_schema(model)
    shape = _pydantic_shapes.shape_of(schema)
    rename = restorer(shape, _member_decoder, ()) if needs_restoring(shape) else None
    restore = restorer(shape, _member_decoder, (Scalar, Choice, Items, Row))
    validate = with_options(model.validator.validate_python, options)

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
                return model.validate_json(core.to_json(restored, by_alias=True), **options)
            except (ValueError, core.PydanticSerializationError):
                raise error from None

    # A value of the wrong type is an error when it is read back, so it needs no warning.
    encode = functools.partial(model.dump_python, by_alias=True, round_trip=True, warnings=False)
    return Converter(shape, warning_of_skipped(schema, encode), decode, validate if rename is None else None)


def of_msgspec(msgspec: Any, hint: Any, strict: bool = True, dec_hook: Any = None) -> Converter:
    shape = _msgspec_shapes.shape_of(hint)
    restore = restorer(shape, _member_decoder, (Scalar,))

    def decode(fields: Dict[str, Any]) -> Any:
        try:
            return msgspec.convert(fields, hint, str_keys=True, strict=strict, dec_hook=dec_hook)
        except msgspec.ValidationError:
            restored = restore(fields)
        return msgspec.convert(restored, hint, str_keys=True, strict=strict, dec_hook=dec_hook)

    encode = functools.partial(msgspec.to_builtins, builtin_types=_NATIVE, str_keys=True, enc_hook=Unconverted)
    return Converter(shape, encode, decode)
