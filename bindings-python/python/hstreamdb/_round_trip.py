"""Checks before an append that the value is read back equal, and names the classes of union members if necessary."""

import datetime
from collections import OrderedDict, deque
from collections.abc import Mapping
from typing import Any, Dict, Iterator, Optional, Set, Tuple

from ._native import _native_values
from ._numbers import float_finder
from ._refusals import changed, unreadable
from ._shapes import Anything, Convert, Either, Model, Shape, is_generated, within
from ._unions import ESCAPED_TYPE, Members
from ._validation import ValidationError

#: Stands for a part that the reader has not produced.
_ABSENT: Any = object()
_SEQUENCES = (list, tuple, deque)
_COLLECTIONS = (*_SEQUENCES, set, frozenset)


class _Declared(dict):  # type: ignore[type-arg]
    """The fields of the value that was read back, whose numbers have their declared types."""


class RoundTrip:
    """`simplify` returns the fields of a model's instance."""

    def __init__(self, shape: Shape, encode: Convert, decode: Convert, simplify: Convert) -> None:
        self._encode = encode
        self._has_floats = float_finder(shape)
        self._decode = decode
        self._simplify = simplify
        self._models = {each.cls: each for each in within(shape) if isinstance(each, Model) and each.cls is not dict}
        self._is_typed = not _is_untyped(shape)
        self._trusts_equality = all(map(_compares_fields, self._models))
        #: The class and the attribute of each field that can hold values of any type.
        self._untyped: Set[Tuple[type, str]] = {
            (cls, field.attribute)
            for cls, model in self._models.items()
            for field in model.fields
            if _is_untyped(field.shape)
        }
        #: For each member of a union, the field that can name it.
        self._type_fields: Dict[type, str] = {}
        for members in (Members(each) for each in within(shape) if isinstance(each, Either)):
            for model in members.models.values():
                if members.type_field and self._type_fields.get(model.cls) != ESCAPED_TYPE:
                    self._type_fields[model.cls] = members.type_field

    def verify(self, value: Any, fields: Dict[str, Any], stored: Dict[str, Any]) -> Optional[Dict[str, Any]]:
        """Takes a value, its encoded fields, and those fields as a reader gets them.

        Returns `None` if the reader gets an equal value, or revised fields to try. Raises `ValueError` otherwise.
        """
        error: Optional[Exception]
        try:
            back = self._decode(stored)
        except Exception as cause:
            back, error = _ABSENT, unreadable(cause, stored)
        else:
            error = self._difference(value, back, "", self._is_typed)
        if error is None:
            has_floats = self._has_floats is not None and type(fields) is not _Declared and self._has_floats(value)
            return _Declared(self._encode(back)) if has_floats else None
        revised: Dict[str, Any] = self._with_names(value, back, fields)
        if revised is fields and back is _ABSENT:
            revised = self._without_unset(value, fields)
        if revised is fields:
            raise error
        return _Declared(revised) if type(fields) is _Declared else revised

    def _without_unset(self, value: Any, encoded: Any) -> Any:
        """Omits the fields that are `None` by default, for a validator that looks at `model_fields_set`.

        Returns `encoded` if there are none.
        """
        if isinstance(value, _SEQUENCES) and isinstance(encoded, _SEQUENCES) and len(value) == len(encoded):
            items = [self._without_unset(*pair) for pair in zip(value, encoded)]
            return encoded if all(item is old for item, old in zip(items, encoded)) else items
        model = self._models.get(type(value))
        fields = self._simplify(encoded) if model and type(encoded) is type(value) else encoded
        if not isinstance(fields, Mapping):
            return encoded
        parts = dict(zip(fields, value.values())) if isinstance(value, Mapping) else {}
        unset = set()
        for field in model.fields if model else ():
            parts[field.name] = getattr(value, field.attribute, None)
            if parts[field.name] is None and field.attribute not in getattr(
                value, "model_fields_set", [field.attribute]
            ):
                unset.add(field.name)
        kept = {name: self._without_unset(parts.get(name), part) for name, part in fields.items() if name not in unset}
        return encoded if all(kept.get(name, _ABSENT) is part for name, part in fields.items()) else kept

    def _difference(self, value: Any, back: Any, path: str, is_typed: bool) -> Optional[ValidationError]:
        """Returns the error for the first part of `value` that is not equal in `back`."""
        if self._trusts_equality and _are_equal(value, back):
            return None
        if back is _ABSENT:
            return ValidationError("it would not be read back; declare it, or leave it out", path)
        if isinstance(value, dict) and not isinstance(back, dict) and len(value) == 1:
            meant = _native_values({"": value})[""]
            if type(meant) is not dict and is_typed:
                return self._difference(meant, back, path, is_typed)
            if type(meant) is not dict:
                return ValidationError(
                    "the dict is a type label and would change its type; pass the value itself", path
                )
        if not self._have_same_layout(value, back):
            return None if _are_equal(value, back) and type(value) not in self._models else changed(value, back, path)
        for step, attribute, part, part_back in self._parts(value, back):
            part_is_typed = is_typed if attribute is None else (type(value), attribute) not in self._untyped
            error = self._difference(part, part_back, path + step, part_is_typed)
            if error is not None:
                return error
        return None

    def _have_same_layout(self, value: Any, back: Any) -> bool:
        """Whether the values are equal if all their parts are."""
        if type(value) in self._models or _is_root_model(value):
            return type(value) is type(back)
        if isinstance(value, OrderedDict) and isinstance(back, OrderedDict):
            # A record sorts its fields.
            return list(value) == list(back)
        if isinstance(value, Mapping):
            return isinstance(back, Mapping) and len(back) <= len(value)
        return any(isinstance(value, cls) and isinstance(back, cls) for cls in _SEQUENCES) and len(value) == len(back)

    def _parts(self, value: Any, back: Any) -> Iterator[Tuple[str, Optional[str], Any, Any]]:
        """Yields the step of the path, the attribute if it is one, and both values."""
        if isinstance(value, Mapping):
            for key, part in value.items():
                yield ".%s" % (key,), None, part, back[key] if key in back else _ABSENT
        elif isinstance(value, _SEQUENCES):
            for index, (part, part_back) in enumerate(zip(value, back)):
                yield "[%d]" % index, None, part, part_back
        elif _is_root_model(value):
            yield "", None, value.root, back.root
        else:
            for field in self._models[type(value)].fields:
                name = field.attribute
                yield "." + name, name, getattr(value, name, _ABSENT), getattr(back, name, _ABSENT)
            for name in "__pydantic_extra__", "__pydantic_private__":
                if getattr(value, name, None):
                    yield "", name, getattr(value, name), getattr(back, name) or {}

    def _with_names(self, value: Any, back: Any, encoded: Any) -> Any:
        """Adds the names of the union members that were read as another class. Returns `encoded` if there are none."""
        if not self._type_fields or self._difference(value, back, "", True) is None:
            return encoded
        cls = type(value)
        if _is_root_model(value):
            inner = value.root if encoded is value else encoded
            revised = self._with_names(value.root, getattr(back, "root", _ABSENT), inner)
            return encoded if revised is inner else revised
        if isinstance(value, _COLLECTIONS) and isinstance(encoded, _COLLECTIONS) and len(value) == len(encoded):
            backs = back if isinstance(back, _SEQUENCES) and len(back) == len(value) else [_ABSENT] * len(value)
            items = [self._with_names(*parts) for parts in zip(value, backs, encoded)]
            return encoded if all(item is old for item, old in zip(items, encoded)) else items
        fields = self._simplify(encoded) if type(encoded) is cls and cls in self._models else encoded
        if not isinstance(fields, Mapping):
            return encoded
        if isinstance(value, Mapping):
            entries = back if isinstance(back, Mapping) else {}
            names = fields if len(fields) == len(value) else ()
            parts = [(name, part, entries.get(key, _ABSENT)) for name, (key, part) in zip(names, value.items())]
        elif cls not in self._models:
            return encoded
        elif type(back) is not cls and cls in self._type_fields and self._type_fields[cls] not in fields:
            return {**fields, self._type_fields[cls]: cls.__name__}
        else:
            stored = [field for field in self._models[cls].fields if field.name in fields]
            parts = [
                (each.name, getattr(value, each.attribute), getattr(back, each.attribute, _ABSENT)) for each in stored
            ]
        changes = {name: self._with_names(part, part_back, fields[name]) for name, part, part_back in parts}
        return encoded if all(change is fields[name] for name, change in changes.items()) else {**fields, **changes}


def _is_untyped(shape: Shape) -> bool:
    return any(isinstance(each, Anything) for each in within(shape))


def _is_root_model(value: Any) -> bool:
    return getattr(type(value), "__pydantic_root_model__", False)


def _compares_fields(cls: Any) -> bool:
    """An `__eq__` of the application may compare only an id, and so hide a lost field."""
    method = cls.__eq__
    return not hasattr(method, "__code__") or is_generated(method) or method.__module__.startswith("pydantic.")


def _are_equal(value: Any, back: Any) -> bool:
    if isinstance(value, datetime.datetime) and isinstance(back, datetime.datetime) and value.tzinfo and back.tzinfo:
        # `==` is false for a time that occurs twice in its zone, and for the nanoseconds of pandas.
        return _instant(value) == _instant(back)
    try:
        return bool(value == back)
    except Exception:
        # An array of NumPy has no truth value.
        return False


def _instant(at: datetime.datetime) -> Tuple[datetime.datetime, int]:
    in_utc = datetime.datetime.combine(at.date(), at.timetz()).astimezone(datetime.timezone.utc)
    return in_utc, getattr(at, "nanosecond", 0)
