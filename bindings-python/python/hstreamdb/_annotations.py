"""Reads the shapes of dataclasses, `TypedDict`s and `NamedTuple`s from their annotations."""

import collections.abc
import dataclasses
import enum
import sys
import types
import typing
from typing import Any, Callable, Dict, List, Optional, Tuple, Union

from ._scalars import FORMS
from ._shapes import (
    Anything,
    Choice,
    Entries,
    Field,
    Items,
    Model,
    Recursion,
    Row,
    Scalar,
    Shape,
    either,
    empty_model,
    unwrapped,
)

#: The classes that are built from a list, by the origin of their annotation.
_COLLECTIONS: Dict[Any, type] = {
    list: list,
    tuple: tuple,
    set: set,
    frozenset: frozenset,
    collections.abc.Sequence: list,
    collections.abc.Set: frozenset,
}
#: These forms say nothing about the value.
_QUALIFIERS = ("Final", "NotRequired", "ReadOnly", "Required")
_MAX_NESTED_ALIASES = 32

#: The type that each type variable stands for.
Bindings = Dict[Any, Any]


def shape_of(hint: Any, foreign: Callable[[Any], Optional[Shape]]) -> Shape:
    """Returns the shape of an annotation. `foreign` handles the classes of other libraries.

    Raises `TypeError` for an unsupported annotation.
    """
    return _Reader(foreign).shape(hint)


def class_of(hint: Any) -> Any:
    """Returns `Page` for `Page[Item]`, and any other annotation as it is."""
    return getattr(hint, "__origin__", hint) if not isinstance(hint, type) or _is_alias(hint) else hint


def is_typed_dict(cls: Any) -> bool:
    return isinstance(cls, type) and issubclass(cls, dict) and hasattr(cls, "__total__")


def is_named_tuple(cls: Any) -> bool:
    return isinstance(cls, type) and issubclass(cls, tuple) and hasattr(cls, "_fields")


def is_union(hint: Any) -> bool:
    return class_of(hint) is Union or isinstance(hint, getattr(types, "UnionType", ()))


def bare(hint: Any) -> Any:
    """Removes `Annotated`, `NewType`, type aliases and qualifiers."""
    for _ in range(_MAX_NESTED_ALIASES):
        hint = _unqualified(hint)
        if not _is_type_alias(hint):
            return hint
        hint = _definition(hint)
    raise _endless(hint)


def _unqualified(hint: Any) -> Any:
    while True:
        if hasattr(hint, "__metadata__"):
            hint = hint.__origin__
        elif hasattr(hint, "__supertype__"):
            hint = hint.__supertype__
        elif getattr(getattr(hint, "__origin__", None), "_name", None) in _QUALIFIERS:
            hint = hint.__args__[0]
        else:
            return hint


def _is_type_alias(hint: Any) -> bool:
    """Whether this is the result of a `type` statement, with or without arguments."""
    return type(class_of(hint)).__name__ == "TypeAliasType"


def _definition(hint: Any) -> Any:
    """Returns the value of a type alias, with its arguments and forward references resolved."""
    alias = class_of(hint)
    names = {each.__name__: each for each in (alias, *alias.__type_params__)}
    try:
        holder = type("Alias", (), {"__annotations__": {"value": alias.__value__}})
        module = getattr(sys.modules.get(alias.__module__), "__dict__", {})
        value = typing.get_type_hints(holder, module, names)["value"]
    except NameError as error:
        raise TypeError("cannot resolve the type alias %s: %s" % (alias.__name__, error)) from None
    return value if hint is alias else _substituted(value, dict(zip(alias.__type_params__, hint.__args__)))


def _endless(hint: Any) -> TypeError:
    return TypeError("the type alias %r expands without end" % (class_of(hint),))


def _is_alias(hint: Any) -> bool:
    """Before Python 3.11, `list[int]` claims to be a class."""
    return type(hint).__name__ == "GenericAlias"


def _name(hint: Any, enclosing: Tuple[Any, ...] = ()) -> str:
    """Returns an annotation as text, without modules."""
    hint = _unqualified(hint)
    if _is_type_alias(hint) and hint not in enclosing and len(enclosing) < _MAX_NESTED_ALIASES:
        return _name(_definition(hint), (*enclosing, hint))
    arguments = [_name(each, enclosing) for each in getattr(hint, "__args__", None) or ()]
    if is_union(hint):
        return " | ".join(sorted(arguments))
    cls = class_of(hint)
    name = cls.__name__ if isinstance(cls, type) else str(cls).rpartition(".")[2]
    return "%s[%s]" % (name, ", ".join(arguments)) if arguments else name


def _substituted(hint: Any, bindings: Bindings) -> Any:
    if isinstance(hint, typing.TypeVar):
        bound = hint.__bound__
        return bindings.get(hint, bound if isinstance(bound, type) else Any)
    parameters = getattr(hint, "__parameters__", ()) if hasattr(hint, "__args__") else ()
    return hint[tuple(_substituted(each, bindings) for each in parameters)] if parameters else hint


def _bindings(hint: Any, found: Dict[type, Bindings]) -> Dict[type, Bindings]:
    """Collects the bindings of a class and of each of its bases."""
    cls = class_of(hint)
    if isinstance(cls, type) and cls not in found:
        arguments = () if cls is hint else hint.__args__
        own = found[cls] = dict(zip(getattr(cls, "__parameters__", ()), arguments))
        for base in vars(cls).get("__orig_bases__", cls.__bases__):
            if getattr(class_of(base), "__module__", None) not in ("typing", "typing_extensions"):
                _bindings(_substituted(base, own), found)
    return found


def _own_annotations(cls: type) -> Any:
    """Before Python 3.10, a class without annotations inherits the attribute."""
    if sys.version_info < (3, 10):
        return vars(cls).get("__annotations__", ())
    return getattr(cls, "__annotations__", ())


def _field_hints(hint: Any) -> Dict[str, Any]:
    """Returns the annotations of a class, with its type variables replaced."""
    cls = class_of(hint)
    names = {each.__name__: each for base in cls.__mro__ for each in (base, *getattr(base, "__type_params__", ()))}
    try:
        hints = typing.get_type_hints(cls, localns={**names, cls.__name__: cls})
    except NameError as error:
        raise TypeError("codec: cannot resolve the annotations of %s: %s" % (cls.__name__, error)) from None
    bindings = _bindings(hint, {})
    # A `TypedDict` repeats the annotations of its bases.
    bases = list(reversed(list(bindings))) if is_typed_dict(cls) else cls.__mro__
    for name, each in hints.items():
        owner = next((base for base in bases if name in _own_annotations(base)), cls)
        hints[name] = _substituted(each, bindings.get(owner, {}))
    return hints


class _Reader:
    def __init__(self, foreign: Callable[[Any], Optional[Shape]]) -> None:
        self._foreign = foreign
        #: Lets a class refer to itself. An annotation need not be hashable.
        self._known: List[Tuple[Any, Model]] = []
        #: The type aliases that are being read within the current class.
        self._aliases: List[Tuple[Any, Recursion]] = []

    def shape(self, hint: Any) -> Shape:
        hint = _unqualified(hint)
        if _is_type_alias(hint):
            return next((shape for each, shape in self._aliases if each == hint), None) or self._alias(hint)
        origin = class_of(hint)
        # A bare `List` has type variables before Python 3.9.
        arguments = [each for each in getattr(hint, "__args__", None) or () if not isinstance(each, typing.TypeVar)]
        if hint is Any or hint is object:
            return Anything()
        if is_union(hint):
            return either([self.shape(each) for each in arguments])
        if getattr(origin, "_name", None) == "Literal":
            return Choice(tuple(arguments))
        if origin is tuple and arguments and arguments[-1] is not Ellipsis:
            return Row(tuple(self.shape(each) for each in arguments if each != ()))
        if origin in _COLLECTIONS:
            return Items(_COLLECTIONS[origin], self.shape(arguments[0] if arguments else Any))
        if origin in (dict, collections.abc.Mapping):
            key, value = arguments or (Any, Any)
            return Entries(self.shape(key), self.shape(value))
        shape = self._of_class(origin, hint) if isinstance(origin, type) else None
        if shape is None:
            raise TypeError("the type %r is not supported" % (hint,))
        return shape

    def _alias(self, hint: Any) -> Shape:
        if len(self._aliases) == _MAX_NESTED_ALIASES:
            raise _endless(hint)
        recursion = Recursion()
        self._aliases.append((hint, recursion))
        shape = recursion.target = self.shape(_definition(hint))
        self._aliases.pop()
        if recursion in (shape, *getattr(shape, "members", ())):
            raise _endless(hint)
        return shape

    def _of_class(self, cls: Any, hint: Any) -> Optional[Shape]:
        if cls in FORMS:
            return Scalar(cls)
        if issubclass(cls, enum.Enum):
            return Choice(tuple(cls), cls)
        known = next((model for each, model in self._known if each == hint), None) or self._foreign(hint)
        if known is None and (dataclasses.is_dataclass(cls) or is_typed_dict(cls) or is_named_tuple(cls)):
            known = self._model(cls, hint)
        model = known and unwrapped(known)
        if isinstance(model, Model) and hint is not cls:
            model.generic_name = _name(hint)
        return known

    def _model(self, cls: Any, hint: Any) -> Model:
        model = empty_model(cls)
        self._known.append((hint, model))
        hints = _field_hints(hint)
        aliases, self._aliases = self._aliases, []
        for name, is_required in _required(cls, hints).items():
            each = hints.get(name, Any)
            is_init_only = each is dataclasses.InitVar or isinstance(each, dataclasses.InitVar)
            try:
                shape = Anything() if is_init_only else self.shape(each)
            except TypeError as error:
                raise TypeError("%s.%s: %s" % (cls.__name__, name, error)) from None
            field = Field(name, name, shape, is_required, default=_default(cls, name))
            (model.init_only if is_init_only else model.fields).append(field)
        self._aliases = aliases
        return model


def _default(cls: Any, name: str) -> Any:
    if dataclasses.is_dataclass(cls):
        return cls.__dataclass_fields__[name].default
    return getattr(cls, "_field_defaults", {}).get(name)


def _required(cls: Any, hints: Dict[str, Any]) -> Dict[str, bool]:
    """Returns for each field whether a record must have it."""
    if is_typed_dict(cls):
        return {name: name in getattr(cls, "__required_keys__", hints if cls.__total__ else ()) for name in hints}
    if is_named_tuple(cls):
        return {name: name not in cls._field_defaults for name in cls._fields}
    missing = dataclasses.MISSING
    return {
        name: field.init and field.default is missing and field.default_factory is missing
        for name, field in cls.__dataclass_fields__.items()
        if typing.ClassVar not in (hints.get(name), class_of(hints.get(name)))
    }
