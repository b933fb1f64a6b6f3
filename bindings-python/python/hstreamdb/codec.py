"""The interface of the `codec` option of producers, consumers and readers."""

import sys
from typing import Any, Generic, Optional, Type, TypeVar, Union, overload

if sys.version_info >= (3, 8):
    from typing import Protocol
else:
    from typing import Generic as Protocol

T = TypeVar("T")


class Codec(Protocol[T]):
    """Converts values to and from payloads. Any object with these two methods is a codec.

    The `codec` option also takes a dataclass, a pydantic model or `TypeAdapter`, a msgspec `Struct`, a `TypedDict`, a
    `NamedTuple`, a union such as `Created | Refunded`, a protobuf message class, or `dict` for native values without
    validation.
    """

    def encode(self, __value: T) -> Any:
        """Returns bytes for a raw record, or a dict for a structured record.

        The dict may contain `datetime`, `date`, `time`, `timedelta`, `Decimal`, `UUID`, `bytes` and enum values.
        """
        raise NotImplementedError

    def decode(self, __payload: Any) -> T:
        """Returns the value for the bytes of a raw record, or for the native values of a structured record.

        Raises an exception if the payload is invalid.
        """
        raise NotImplementedError


class JsonCodec(Generic[T]):
    """A model as a codec that stores the JSON text of its library: `codec=JsonCodec(Order, exclude_unset=True)`.

    `model` is a class of pydantic, msgspec or protobuf, a `TypeAdapter`, or a union of event classes. Another class,
    such as a dataclass, needs `library="pydantic"` or `library="msgspec"`. `options` are those of the library's JSON
    functions. The codec also reads structured records. See docs/reference/clients/python-json.md.
    """

    @overload
    def __init__(self, model: Type[T], *, library: Optional[str] = None, **options: Any) -> None: ...
    @overload
    def __init__(self: "JsonCodec[Any]", model: object, *, library: Optional[str] = None, **options: Any) -> None: ...
    def __init__(self, model: object, *, library: Optional[str] = None, **options: Any) -> None:
        self.model = model
        self.library = library
        self.options = options

    def __repr__(self) -> str:
        options = self.options if self.library is None else {"library": self.library, **self.options}
        return "JsonCodec(%r%s)" % (self.model, "".join(", %s=%r" % each for each in options.items()))


class StrictCodec(Generic[T]):
    """A model as a codec that refuses every value that it would not read back equal: `codec=StrictCodec(Order)`.

    The model alone also accepts what it converts or omits, such as a rounded number or an excluded field. Both store
    and read the same records. `model` is a class with declared fields, a union of such classes, a `TypeAdapter` or a
    `JsonCodec`.
    """

    @overload
    def __init__(self, model: Union[Type[T], JsonCodec[T]]) -> None: ...
    @overload
    def __init__(self: "StrictCodec[Any]", model: object) -> None: ...
    def __init__(self, model: object) -> None:
        self.model = model

    def __repr__(self) -> str:
        return "StrictCodec(%r)" % (self.model,)
