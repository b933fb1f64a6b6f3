"""Adapts the classes that the `codec` option takes. A library is imported only if the application has imported it."""

import dataclasses
import datetime
import decimal
import enum
import functools
import sys
import uuid
from collections.abc import Mapping
from typing import Any, Callable, Dict, NamedTuple, Optional

from ._validation import validator

#: The types that the extension stores with a type label, or as text.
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
)


class Adapter(NamedTuple):
    """A codec as the extension calls it."""

    encode: Callable[[Any], Any]
    decode: Callable[[Any], Any]
    #: Whether `decode` needs fields. The extension then parses a raw record as a JSON object.
    needs_fields: bool


def adapt(codec: Any) -> Adapter:
    """Raises `TypeError` for an unsupported codec, or a dataclass with an unsupported field."""
    if isinstance(codec, type):
        adapter = _of_class(codec)
        if adapter is not None:
            return adapter
    elif _is_instance(codec, "pydantic.type_adapter", "TypeAdapter"):
        return _of_pydantic(codec)
    elif callable(getattr(codec, "encode", None)) and callable(getattr(codec, "decode", None)):
        return Adapter(codec.encode, codec.decode, False)
    raise TypeError(
        "codec: expected a dataclass, a pydantic 2 model, a msgspec Struct, a protobuf message class, dict, "
        "or an instance with the methods encode and decode; got %r" % (codec,)
    )


def simplify(value: Any) -> Any:
    """Converts a value that the extension cannot store to one that is closer to JSON. Raises `TypeError` otherwise."""
    cls: type = type(value)
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, uuid.UUID):
        return str(value)
    if isinstance(value, Mapping):
        return dict(value)
    adapter = _of_class(cls)
    if adapter is not None and adapter.needs_fields:
        return adapter.encode(value)
    if hasattr(value, "__index__"):
        return int(value)
    # pydantic would write asterisks for a secret.
    if "pydantic_core" in sys.modules and not hasattr(value, "get_secret_value"):
        if cls.__module__.startswith(("pydantic", "ipaddress", "pathlib")):
            return str(value)
    raise TypeError("a value of type %s cannot be stored; convert it first" % cls.__name__)


def _is_instance(value: Any, module: str, name: str) -> bool:
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


def _is_subclass(cls: type, module: str, name: str) -> bool:
    return issubclass(cls, getattr(sys.modules.get(module), name, ()))


@functools.lru_cache(maxsize=1024)
def _of_class(cls: type) -> Optional[Adapter]:
    if cls is dict:
        adapter = Adapter(_same, _same, True)
    elif hasattr(cls, "__pydantic_validator__"):
        adapter = _of_pydantic(sys.modules["pydantic"].TypeAdapter(cls))
    elif _is_subclass(cls, "msgspec", "Struct"):
        adapter = _of_msgspec(sys.modules["msgspec"], cls)
    elif _is_subclass(cls, "google.protobuf.message", "Message"):
        adapter = Adapter(lambda message: message.SerializeToString(), functools.partial(_parse_message, cls), False)
    elif dataclasses.is_dataclass(cls):
        adapter = _of_dataclass(cls)
    else:
        return None

    def encode(value: Any) -> Any:
        if not isinstance(value, cls):
            raise TypeError("expected %s, got %s" % (cls.__name__, type(value).__name__))
        return adapter.encode(value)

    return adapter._replace(encode=encode)


def _same(value: Any) -> Any:
    return value


def _of_dataclass(cls: Any) -> Adapter:
    names = [field.name for field in dataclasses.fields(cls)]
    return Adapter(lambda value: {name: getattr(value, name) for name in names}, validator(cls, _model_decoder), True)


def _model_decoder(cls: type) -> Optional[Callable[[Any], Any]]:
    """Returns the decoder of a pydantic or msgspec class that is the type of a dataclass's field."""
    is_model = hasattr(cls, "__pydantic_validator__") or _is_subclass(cls, "msgspec", "Struct")
    return adapt(cls).decode if is_model else None


def _of_pydantic(model: Any) -> Adapter:
    core = sys.modules["pydantic_core"]

    def decode(fields: Dict[str, Any]) -> Any:
        try:
            return model.validate_python(fields)
        except core.ValidationError as error:
            # A strict model accepts the stored form of a UUID, an enum, a tuple or a set only from JSON.
            try:
                return model.validate_json(core.to_json(_with_integers(fields)))
            except (ValueError, core.PydanticSerializationError):
                raise error from None

    return Adapter(functools.partial(model.dump_python, by_alias=True, round_trip=True), decode, True)


def _of_msgspec(msgspec: Any, cls: type) -> Adapter:
    def decode(fields: Dict[str, Any]) -> Any:
        try:
            return msgspec.convert(fields, cls, str_keys=True)
        except msgspec.ValidationError:
            return msgspec.convert(_with_integers(fields), cls, str_keys=True)

    return Adapter(functools.partial(msgspec.to_builtins, builtin_types=_NATIVE, str_keys=True), decode, True)


def _with_integers(value: Any) -> Any:
    """Restores the integers beyond 64 bits, which are stored as decimals."""
    if isinstance(value, dict):
        return {name: _with_integers(field) for name, field in value.items()}
    if isinstance(value, list):
        return [_with_integers(item) for item in value]
    if isinstance(value, decimal.Decimal) and value.as_tuple().exponent == 0 and not -(2**63) <= value < 2**63:
        return int(value)
    return value


def _parse_message(cls: Any, payload: Any) -> Any:
    if not isinstance(payload, bytes):
        raise TypeError("expected a raw record with a %s message, got a structured record" % cls.__name__)
    return cls.FromString(payload)
