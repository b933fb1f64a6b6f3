"""Checks before an append how the value is read back, and names the classes of union members if necessary."""

from collections import OrderedDict
from collections.abc import Mapping
from typing import Any, Callable, Dict, Iterator, Optional, Set, Tuple

from ._conversions import ABSENT, SEQUENCES, Conversions, are_equal, is_root_model
from ._native import _native_values
from ._numbers import float_finder, with_decimals
from ._refusals import changed, converted_twice, unreadable
from ._shapes import Convert, Either, Model, Scalar, Shape, is_generated, within
from ._unions import ESCAPED_TYPE, Members
from ._validation import ValidationError

_COLLECTIONS = (*SEQUENCES, set, frozenset)


class _Declared(dict):  # type: ignore[type-arg]
    """The fields of the value that was read back, whose numbers have their declared types."""


class RoundTrip:
    """`simplify` returns the fields of a model's instance, and `field_name` the stored name of a dict's key."""

    def __init__(
        self, shape: Shape, encode: Convert, decode: Convert, simplify: Convert, field_name: Callable[[Any], str]
    ) -> None:
        self._encode = encode
        self._has_floats = float_finder(shape)
        self._decode = decode
        self._simplify = simplify
        self._models = {each.cls: each for each in within(shape) if isinstance(each, Model) and each.cls is not dict}
        self._conversions = Conversions(self._models, field_name)
        self._trusts_equality = all(map(_compares_fields, self._models))
        #: The classes that share a union with `str`.
        self._beside_text = {cls for each in within(shape) for cls in _classes_beside_text(each)}
        #: For each member of a union, the field that can name it.
        self._type_fields: Dict[type, str] = {}
        for members in (Members(each) for each in within(shape) if isinstance(each, Either)):
            for model in members.models.values():
                if members.type_field and self._type_fields.get(model.cls) != ESCAPED_TYPE:
                    self._type_fields[model.cls] = members.type_field

    def verify(
        self, value: Any, fields: Dict[str, Any], stored: Dict[str, Any], is_strict: bool = False
    ) -> Optional[Dict[str, Any]]:
        """Takes a value, its encoded fields, and those fields as a reader gets them.

        Returns `None` to accept the fields, or revised fields to try. Raises `ValueError` if the reader would fail, get
        another type or convert a part a second time, or with `is_strict`, unless it gets an equal value.
        """
        error: Optional[Exception]
        try:
            back = self._decode(stored)
        except Exception as cause:
            back, error = ABSENT, unreadable(cause, stored)
        else:
            error = self._difference(value, back, "")
        has_floats = self._has_floats is not None and type(fields) is not _Declared and self._has_floats(value)
        if error is None:
            return _Declared(self._encode(back)) if has_floats else None
        revised: Dict[str, Any] = self._with_names(value, back, fields)
        if revised is fields and back is ABSENT:
            revised = self._without_unset(value, fields)
        if revised is not fields:
            return _Declared(revised) if type(fields) is _Declared else revised
        # A validator may have changed its argument.
        stored = _native_values(fields)
        if is_strict or back is ABSENT:
            raise error
        for part, part_back, path in self._differences(value, back, ""):
            if self._becomes_other_type(part, part_back):
                raise changed(part, part_back, path)
        self._check_conversions(value, stored, back)
        return _Declared(with_decimals(stored, _native_values(self._encode(back)))) if has_floats else None

    def _check_conversions(self, value: Any, stored: Dict[str, Any], back: Any) -> None:
        """Raises `ValidationError` if the reader converts a part, and would convert the result again."""
        first = {each.path: each for each in self._conversions.find(value, stored, back)}
        if not first:
            return
        try:
            second = list(self._conversions.find(back, *self._repeat(back)))
        except Exception as cause:
            raise converted_twice(next(iter(first))) from cause
        # The stored forms decide for a class without equality.
        repeated = [each for each in second if each.path in first and each.stored != first[each.path].stored]
        repeated += [each for each in first.values() if each.erases_number]
        if repeated:
            raise converted_twice(repeated[0].path)

    def _repeat(self, value: Any) -> Tuple[Dict[str, Any], Any]:
        """Returns the stored fields and the reader's value after another round trip."""
        fields = self._encode(value)
        while True:
            back = self._decode(_native_values(fields))
            named = self._with_names(value, back, fields)
            if named is fields:
                return _native_values(fields), back
            fields = named

    def _without_unset(self, value: Any, encoded: Any) -> Any:
        """Omits the fields that are `None` by default, for a validator that looks at `model_fields_set`.

        Returns `encoded` if there are none.
        """
        if isinstance(value, SEQUENCES) and isinstance(encoded, SEQUENCES) and len(value) == len(encoded):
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
            is_set = field.is_required or field.attribute in getattr(value, "model_fields_set", [field.attribute])
            if parts[field.name] is None and not is_set:
                unset.add(field.name)
        kept = {name: self._without_unset(parts.get(name), part) for name, part in fields.items() if name not in unset}
        return encoded if all(kept.get(name, ABSENT) is part for name, part in fields.items()) else kept

    def _difference(self, value: Any, back: Any, path: str) -> Optional[ValidationError]:
        """Returns the error for the first part of `value` that is not equal in `back`."""
        for part, part_back, place in self._differences(value, back, path):
            if part_back is ABSENT:
                return ValidationError("it would not be read back; declare it, or leave it out", place)
            return changed(part, part_back, place)
        return None

    def _differences(self, value: Any, back: Any, path: str) -> Iterator[Tuple[Any, Any, str]]:
        """Yields the innermost parts that differ, with their paths."""
        if self._trusts_equality and are_equal(value, back):
            return
        if back is not ABSENT and self._have_same_layout(value, back):
            for step, part, part_back in self._parts(value, back):
                yield from self._differences(part, part_back, path + step)
        elif back is ABSENT or type(value) in self._models or not are_equal(value, back):
            yield value, back, path

    def _becomes_other_type(self, value: Any, back: Any) -> bool:
        """Whether a subclass is read as its base, or a member of a union as the member `str`."""
        if type(back) is str:
            return type(value) in self._beside_text
        return type(back) in self._models and type(value) is not type(back) and isinstance(value, type(back))

    def _have_same_layout(self, value: Any, back: Any) -> bool:
        """Whether the values are equal if all their parts are."""
        if type(value) in self._models or is_root_model(value):
            return type(value) is type(back)
        if isinstance(value, OrderedDict) and isinstance(back, OrderedDict):
            # A record sorts its fields.
            return list(value) == list(back)
        if isinstance(value, Mapping):
            return isinstance(back, Mapping) and len(back) <= len(value)
        return any(isinstance(value, cls) and isinstance(back, cls) for cls in SEQUENCES) and len(value) == len(back)

    def _parts(self, value: Any, back: Any) -> Iterator[Tuple[str, Any, Any]]:
        """Yields the step of the path, and both values."""
        if isinstance(value, Mapping):
            for key, part in value.items():
                yield ".%s" % (key,), part, back[key] if key in back else ABSENT
        elif isinstance(value, SEQUENCES):
            for index, (part, part_back) in enumerate(zip(value, back)):
                yield "[%d]" % index, part, part_back
        elif is_root_model(value):
            yield "", value.root, back.root
        else:
            for field in self._models[type(value)].fields:
                name = field.attribute
                yield "." + name, getattr(value, name, ABSENT), getattr(back, name, ABSENT)
            for name in "__pydantic_extra__", "__pydantic_private__":
                if getattr(value, name, None):
                    yield "", getattr(value, name), getattr(back, name) or {}

    def _with_names(self, value: Any, back: Any, encoded: Any) -> Any:
        """Adds the names of the union members that were read as another class. Returns `encoded` if there are none."""
        if not self._type_fields or self._difference(value, back, "") is None:
            return encoded
        cls = next((base for base in type(value).__mro__ if base in self._models), type(value))
        if is_root_model(value):
            inner = value.root if encoded is value else encoded
            revised = self._with_names(value.root, getattr(back, "root", ABSENT), inner)
            return encoded if revised is inner else revised
        if isinstance(value, _COLLECTIONS) and isinstance(encoded, _COLLECTIONS) and len(value) == len(encoded):
            backs = back if isinstance(back, SEQUENCES) and len(back) == len(value) else [ABSENT] * len(value)
            items = [self._with_names(*parts) for parts in zip(value, backs, encoded)]
            return encoded if all(item is old for item, old in zip(items, encoded)) else items
        fields = self._simplify(encoded) if type(encoded) is type(value) and cls in self._models else encoded
        if not isinstance(fields, Mapping):
            return encoded
        if isinstance(value, Mapping):
            entries = back if isinstance(back, Mapping) else {}
            names = fields if len(fields) == len(value) else ()
            parts = [(name, part, entries.get(key, ABSENT)) for name, (key, part) in zip(names, value.items())]
        elif cls not in self._models:
            return encoded
        elif type(back) is not cls and cls in self._type_fields and self._type_fields[cls] not in fields:
            return {**fields, self._type_fields[cls]: cls.__name__}
        else:
            stored = [field for field in self._models[cls].fields if field.name in fields]
            parts = [
                (each.name, getattr(value, each.attribute), getattr(back, each.attribute, ABSENT)) for each in stored
            ]
        changes = {name: self._with_names(part, part_back, fields[name]) for name, part, part_back in parts}
        return encoded if all(change is fields[name] for name, change in changes.items()) else {**fields, **changes}


def _classes_beside_text(shape: Shape) -> Set[type]:
    members = shape.members if isinstance(shape, Either) else ()
    classes = {member.cls for member in members if isinstance(member, Scalar)}
    return classes - {str} if str in classes else set()


def _compares_fields(cls: Any) -> bool:
    """An `__eq__` of the application may compare only an id, and so hide a lost field."""
    method = cls.__eq__
    return not hasattr(method, "__code__") or is_generated(method) or method.__module__.startswith("pydantic.")
