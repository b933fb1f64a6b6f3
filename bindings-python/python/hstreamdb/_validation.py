"""Builds dataclasses from the fields of a record, and checks the fields against the annotations."""

import collections.abc
import dataclasses
import datetime
import decimal
import enum
import re
import types
import typing
import uuid
from typing import Any, Callable, Dict, List, Optional, Sequence, Tuple, Union

Convert = Callable[[Any], Any]

#: The classes that are built from a list, by the origin of their annotation.
_COLLECTIONS: Dict[Any, Any] = {
    list: list,
    set: set,
    frozenset: frozenset,
    collections.abc.Sequence: list,
    collections.abc.Set: frozenset,
}
_FRACTION = re.compile(r"\.(\d+)")


class ValidationError(ValueError):
    """A value that does not match its annotation. The message names the field, and never quotes the value."""

    def __init__(self, reason: str, path: str = "") -> None:
        super().__init__(reason, path)
        self.reason = reason
        self.path = path

    def __str__(self) -> str:
        return 'field "%s": %s' % (self.path.lstrip("."), self.reason) if self.path else self.reason


def validator(cls: type, model_decoder: Callable[[type], Optional[Convert]]) -> Convert:
    """Returns the function that builds a dataclass. `model_decoder` handles the field types of other libraries.

    Raises `TypeError` for a field with an unsupported annotation.
    """
    return _Compiler(model_decoder).compile(cls)


def _expected(name: str, value: Any) -> ValidationError:
    return ValidationError("expected %s, got %s" % (name, "None" if value is None else type(value).__name__))


def _within(step: str, error: ValidationError) -> ValidationError:
    return ValidationError(error.reason, step + error.path)


def _iso(text: str) -> str:
    """Before Python 3.11, `fromisoformat` reads neither `Z` nor fractions of any length."""
    return _FRACTION.sub(lambda match: "." + match.group(1)[:6].ljust(6, "0"), text).replace("Z", "+00:00")


def _whole(number: Any) -> int:
    if number != int(number):
        raise ValueError("a fraction")
    return int(number)


def _finite(number: Any) -> decimal.Decimal:
    value = decimal.Decimal(str(number))
    if not value.is_finite():
        raise ValueError("not finite")
    return value


#: For each scalar type, the other types in which writers store it.
_SCALARS: Dict[type, Dict[type, Convert]] = {
    type(None): {},
    bool: {},
    str: {},
    bytes: {},
    bytearray: {bytes: bytearray},
    int: {float: _whole, decimal.Decimal: _whole},
    float: {int: float, decimal.Decimal: float},
    decimal.Decimal: {int: decimal.Decimal, float: _finite, str: _finite},
    datetime.datetime: {str: lambda text: datetime.datetime.fromisoformat(_iso(text))},
    datetime.date: {str: datetime.date.fromisoformat},
    datetime.time: {str: lambda text: datetime.time.fromisoformat(_iso(text))},
    datetime.timedelta: {},
    uuid.UUID: {str: uuid.UUID},
}


def _scalar(cls: type) -> Convert:
    others = _SCALARS[cls]

    def convert(value: Any) -> Any:
        if type(value) is cls:
            return value
        try:
            return others[type(value)](value)
        except KeyError:
            raise _expected(cls.__name__, value) from None
        except (ValueError, ArithmeticError):
            raise ValidationError("the %s is not a valid %s" % (type(value).__name__, cls.__name__)) from None

    return convert


def _constructed(name: str, construct: Convert) -> Convert:
    def convert(value: Any) -> Any:
        try:
            return construct(value)
        except Exception as error:
            raise ValidationError("not a valid %s: %s" % (name, error)) from error

    return convert


def _literal(choices: Sequence[Any]) -> Convert:
    stored = [(choice.value if isinstance(choice, enum.Enum) else choice, choice) for choice in choices]

    def convert(value: Any) -> Any:
        for form, choice in stored:
            if type(form) is type(value) and form == value:
                return choice
        raise ValidationError("expected one of %s" % ", ".join(map(repr, choices)))

    return convert


def _union(options: List[Tuple[Any, Convert]]) -> Convert:
    exact = {hint for hint, _ in options if isinstance(hint, type) and hint in _SCALARS}
    converters = [convert for hint, convert in options if hint is not type(None)]

    def convert(value: Any) -> Any:
        if type(value) in exact:
            return value
        errors = []
        for option in converters:
            try:
                return option(value)
            except ValidationError as error:
                errors.append(error)
        if len(errors) == 1:
            raise errors[0]
        raise ValidationError("no type of the union matches (%s)" % "; ".join(map(str, errors)))

    return convert


def _items(build: Convert, converters: List[Convert], is_fixed: bool) -> Convert:
    def convert(value: Any) -> Any:
        if type(value) is not list:
            raise _expected("a list", value)
        if is_fixed and len(value) != len(converters):
            raise ValidationError("expected %d items, got %d" % (len(converters), len(value)))
        items: List[Any] = []
        try:
            for item in value:
                items.append(converters[len(items) if is_fixed else 0](item))
        except ValidationError as error:
            raise _within("[%d]" % len(items), error) from error.__cause__
        return build(items)

    return convert


def _mapping(convert_key: Convert, convert_field: Convert) -> Convert:
    def convert(value: Any) -> Any:
        if type(value) is not dict:
            raise _expected("an object", value)
        fields = {}
        for name, field in value.items():
            try:
                fields[convert_key(name)] = convert_field(field)
            except ValidationError as error:
                raise _within("." + name, error) from error.__cause__
        return fields

    return convert


class _Compiler:
    """Turns annotations into functions, so that no annotation is inspected per record."""

    def __init__(self, model_decoder: Callable[[type], Optional[Convert]]) -> None:
        self._model_decoder = model_decoder
        #: Lets a dataclass refer to itself.
        self._known: Dict[type, Convert] = {}

    def compile(self, hint: Any) -> Convert:
        origin = getattr(hint, "__origin__", hint)
        # A bare `List` has type variables before Python 3.9.
        arguments = [each for each in getattr(hint, "__args__", None) or () if not isinstance(each, typing.TypeVar)]
        if hint is Any or hint is object:
            return lambda value: value
        if hasattr(hint, "__metadata__"):
            return self.compile(origin)
        if hasattr(hint, "__supertype__"):
            return self.compile(hint.__supertype__)
        if type(hint).__name__ == "TypeAliasType":
            return self.compile(hint.__value__)
        if origin is Union or isinstance(hint, getattr(types, "UnionType", ())):
            return _union([(each, self.compile(each)) for each in arguments])
        if getattr(origin, "_name", None) == "Literal":
            return _literal(arguments)
        if origin is tuple and arguments and arguments[-1] is not Ellipsis:
            return _items(tuple, [self.compile(each) for each in arguments], True)
        if origin is tuple or origin in _COLLECTIONS:
            return _items(_COLLECTIONS.get(origin, tuple), [self.compile(arguments[0] if arguments else Any)], False)
        if origin in (dict, collections.abc.Mapping):
            key, field = arguments or (Any, Any)
            return _mapping(self._key(key), self.compile(field))
        convert = self._of_class(hint) if isinstance(hint, type) else None
        if convert is None:
            raise TypeError("the type %r is not supported" % (hint,))
        return convert

    def _key(self, hint: Any) -> Convert:
        """Field names are strings, so integer keys are stored as their digits."""
        convert = self.compile(hint)
        base = getattr(hint, "__supertype__", hint)
        if isinstance(base, type) and issubclass(base, int):
            parse = _constructed("int", int)
            return lambda name: convert(parse(name))
        return convert

    def _of_class(self, cls: type) -> Optional[Convert]:
        if cls in _SCALARS:
            return _scalar(cls)
        if cls in self._known:
            return self._known[cls]
        if issubclass(cls, enum.Enum):
            return _constructed(cls.__name__, cls)
        decode = self._model_decoder(cls)
        if decode is not None:
            return _constructed(cls.__name__, decode)
        return self._of_dataclass(cls) if dataclasses.is_dataclass(cls) else None

    def _of_dataclass(self, cls: Any) -> Convert:
        #: Name, converter, and whether the field is required.
        fields: List[Tuple[str, Convert, bool]] = []
        assigned = [field.name for field in dataclasses.fields(cls) if not field.init]

        def convert(value: Any) -> Any:
            if type(value) is not dict:
                raise _expected("an object", value)
            given = {}
            for name, convert_field, is_required in fields:
                if name in value:
                    try:
                        given[name] = convert_field(value[name])
                    except ValidationError as error:
                        raise _within("." + name, error) from error.__cause__
                elif is_required:
                    # Writers in other languages omit an optional field.
                    try:
                        given[name] = convert_field(None)
                    except ValidationError:
                        raise ValidationError("the field is missing", "." + name) from None
            late = [(name, given.pop(name)) for name in assigned if name in given]
            instance = construct(given)
            for name, field in late:
                object.__setattr__(instance, name, field)
            return instance

        construct = _constructed(cls.__name__, lambda given: cls(**given))
        self._known[cls] = convert
        try:
            hints = typing.get_type_hints(cls, localns={cls.__name__: cls})
        except NameError as error:
            raise TypeError("codec: cannot resolve the annotations of %s: %s" % (cls.__name__, error)) from None
        for field in dataclasses.fields(cls):
            has_default = field.default is not dataclasses.MISSING or field.default_factory is not dataclasses.MISSING
            try:
                fields.append((field.name, self.compile(hints[field.name]), field.init and not has_default))
            except TypeError as error:
                raise TypeError("%s.%s: %s" % (cls.__name__, field.name, error)) from None
        return convert
