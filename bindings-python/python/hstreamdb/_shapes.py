"""Describes the declared types of a model, in one form for dataclasses, pydantic and msgspec."""

import dataclasses
import decimal
import enum
import sys
import types
from dataclasses import dataclass
from typing import Any, Callable, Dict, Iterator, List, Optional, Set, Tuple

Convert = Callable[[Any], Any]
#: A constraint for the extension: a comparison such as `("gt", 0)`, a length, or `("test", function)`.
Limit = Tuple[str, Any]


class Shape:
    """A declared type."""

    def parts(self) -> Tuple["Shape", ...]:
        return ()


@dataclass(frozen=True)
class Anything(Shape):
    """`Any`."""


@dataclass(frozen=True)
class Opaque(Shape):
    """A type that only its library understands."""


@dataclass(frozen=True)
class Scalar(Shape):
    cls: type


@dataclass(frozen=True)
class Choice(Shape):
    """An enum, which has a `cls`, or a `Literal`."""

    values: Tuple[Any, ...]
    cls: Optional[type] = None


@dataclass(frozen=True)
class Items(Shape):
    """A collection of any length, which is stored as a list."""

    cls: type
    item: Shape

    def parts(self) -> Tuple[Shape, ...]:
        return (self.item,)


@dataclass(frozen=True)
class Row(Shape):
    """A tuple of fixed length."""

    items: Tuple[Shape, ...]

    def parts(self) -> Tuple[Shape, ...]:
        return self.items


@dataclass(frozen=True)
class Entries(Shape):
    """A dict with any keys."""

    key: Shape
    value: Shape

    def parts(self) -> Tuple[Shape, ...]:
        return self.key, self.value


@dataclass(frozen=True)
class Either(Shape):
    """A union."""

    members: Tuple[Shape, ...]
    #: Whether this is the codec itself. A record then always says which member it is.
    is_codec: bool = False
    #: Whether the library selects the member by a discriminator, and refuses an object without it.
    is_tagged: bool = False

    def parts(self) -> Tuple[Shape, ...]:
        return self.members


@dataclass(frozen=True)
class Checked(Shape):
    """A type with a constraint, a validator or a serializer, which can refuse or change a value."""

    inner: Shape
    #: If set, a value within these limits is neither refused nor changed.
    limits: Optional[Tuple[Limit, ...]] = None

    def parts(self) -> Tuple[Shape, ...]:
        return (self.inner,)


@dataclass(frozen=True)
class Foreign(Shape):
    """A pydantic or msgspec class within a dataclass or a union. Its library decodes it."""

    inner: Shape
    decode: Convert

    def parts(self) -> Tuple[Shape, ...]:
        return (self.inner,)


@dataclass(eq=False)
class Recursion(Shape):
    """A type alias within its own definition. `target` encloses it, and so is not one of its parts."""

    target: Shape = dataclasses.field(default=Opaque(), repr=False)


@dataclass(frozen=True)
class Field:
    attribute: str
    #: The name in a record.
    name: str
    shape: Shape
    is_required: bool = True
    #: The paths at which pydantic looks for the value, if `name` is not one of them.
    sources: Tuple[Tuple[Any, ...], ...] = ()
    #: The default, if it is a constant.
    default: Any = dataclasses.field(default=None, compare=False)

    @property
    def paths(self) -> Tuple[Tuple[Any, ...], ...]:
        """The paths at which a record can have the value."""
        return (*self.sources, (self.name,))


@dataclass(eq=False)
class Model(Shape):
    """A class with named fields. It is mutable because its fields can refer to it."""

    cls: Any
    fields: List[Field] = dataclasses.field(default_factory=list, repr=False)
    #: Whether an instance is stored as all its attributes, and no code of the application runs when it is rebuilt.
    is_plain: bool = False
    #: Whether the constructor takes the fields in order, and validates nothing.
    is_positional: bool = False
    #: The name and the value of msgspec's tag.
    tag: Optional[Tuple[str, Any]] = None
    #: `Page[Item]`, if `cls` is the generic class `Page`.
    generic_name: Optional[str] = None
    #: The `InitVar`s of a dataclass, which are not stored.
    init_only: List[Field] = dataclasses.field(default_factory=list, repr=False)
    #: The names of pydantic's computed fields, which only its JSON has.
    computed: Tuple[str, ...] = ()
    #: What a reader does with an unknown field: "ignore", "forbid" or "allow".
    extra: str = "ignore"

    def parts(self) -> Tuple[Shape, ...]:
        return tuple(field.shape for field in self.fields)


NULL = Scalar(type(None))


def unwrapped(shape: Shape) -> Shape:
    while isinstance(shape, (Checked, Foreign)):
        shape = shape.inner
    return shape


def within(shape: Shape) -> Iterator[Shape]:
    """Yields a shape and all its parts, each once."""
    seen: Set[int] = set()
    pending = [shape]
    while pending:
        each = pending.pop()
        if id(each) not in seen:
            seen.add(id(each))
            pending.extend(each.parts())
            yield each


def either(members: List[Shape], is_tagged: bool = False) -> Shape:
    """Returns the union of the members, with nested unions flattened."""
    flat: Dict[Shape, None] = {}
    for member in members:
        flat.update(dict.fromkeys(member.members if isinstance(member, Either) else [member]))
    if len(members) == 2 and NULL in members:
        is_tagged = is_tagged or any(isinstance(member, Either) and member.is_tagged for member in members)
    return Either(tuple(flat), is_tagged=is_tagged) if len(flat) > 1 else members[0]


def is_plain_limit(shape: Shape, kind: str, bound: Any) -> bool:
    """Whether Python's `len` or comparison decides a constraint exactly as its library does."""
    if kind in ("min_length", "max_length"):
        return type(bound) is int and 0 <= bound <= sys.maxsize
    if kind not in ("gt", "ge", "lt", "le") or not isinstance(shape, Scalar):
        return False
    is_exact = type(bound) is shape.cls or (type(bound) is int and abs(bound) <= 2**53)
    return is_exact and shape.cls in (int, float, decimal.Decimal)


def stored_choice(value: Any) -> Any:
    return value.value if isinstance(value, enum.Enum) else value


def generic_origin(cls: Any) -> Any:
    """Returns `Page` for pydantic's class `Page[Item]`, and any other class as it is."""
    return getattr(cls, "__pydantic_generic_metadata__", {}).get("origin") or cls


def is_generated(method: Any) -> bool:
    """Whether the module `dataclasses` wrote this method."""
    return hasattr(method, "__code__") and method.__code__.co_filename == "<string>"


def empty_model(cls: Any) -> Model:
    """Returns the model of a class, without its fields. It is plain only for a dataclass without code of its own."""
    if not hasattr(cls, "__dataclass_fields__") or not is_generated(cls.__init__):
        return Model(cls)
    names = tuple(field.name for field in dataclasses.fields(cls))
    code = cls.__init__.__code__
    arguments = code.co_varnames[1 : code.co_argcount + code.co_kwonlyargcount]
    members = [vars(base).get(name) for base in cls.__mro__ for name in names]
    is_plain = (
        set(arguments) == set(names)
        and not hasattr(cls, "__post_init__")
        and type(cls).__call__ is type.__call__
        and not any(isinstance(method, types.FunctionType) for method in (cls.__new__, cls.__getattribute__))
        and (cls.__setattr__ is object.__setattr__ or is_generated(cls.__setattr__))
        and all(isinstance(each, types.MemberDescriptorType) or not hasattr(each, "__set__") for each in members)
    )
    return Model(cls, is_plain=is_plain, is_positional=arguments[: code.co_argcount - 1] == names)
