"""Builds dataclasses from the fields of a record, and checks the fields against the annotations."""

import contextlib
import dataclasses
import json
from typing import Any, Dict, List, Optional, Sequence, Tuple

from ._annotations import is_named_tuple, is_typed_dict
from ._scalars import FORMS, LENIENT_FORMS, all_forms
from ._shapes import (
    NULL,
    Choice,
    Convert,
    Either,
    Entries,
    Foreign,
    Items,
    Model,
    Recursion,
    Row,
    Scalar,
    Shape,
    stored_choice,
    unwrapped,
)
from ._unions import Members, without


class ValidationError(ValueError):
    """A value that does not match its annotation. The message names the field, and never quotes the value."""

    def __init__(self, reason: str, path: str = "") -> None:
        super().__init__(reason, path)
        self.reason = reason
        self.path = path

    def __str__(self) -> str:
        return 'field "%s": %s' % (self.path.lstrip("."), self.reason) if self.path else self.reason


def validator(shape: Shape) -> Convert:
    """Returns the function that builds a value from its stored form. It raises `ValidationError`."""
    return _Compiler().compile(shape)


def key_validator(shape: Shape) -> Convert:
    """Like `validator`, for the key of a dict. Field names are strings, so a number is stored as its JSON text."""
    convert = validator(shape)

    def convert_key(name: str) -> Any:
        try:
            return convert(name)
        except ValidationError as error:
            for parse in int, json.loads:
                try:
                    return convert(parse(name))
                except ValueError:
                    pass
            raise error

    return convert_key


def _expected(name: str, value: Any) -> ValidationError:
    return ValidationError("expected %s, got %s" % (name, "None" if value is None else type(value).__name__))


def _within(step: str, error: ValidationError) -> ValidationError:
    return ValidationError(error.reason, step + error.path)


def _scalar(cls: type, others: Dict[type, Convert]) -> Convert:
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
    stored = [(stored_choice(choice), choice) for choice in choices]

    def convert(value: Any) -> Any:
        for form, choice in stored:
            if type(form) is type(value) and form == value:
                return choice
        raise ValidationError("expected one of %s" % ", ".join(map(repr, choices)))

    return convert


def _enum(cls: type, members: Sequence[Any]) -> Convert:
    by_value = _constructed(cls.__name__, cls)
    listed = [(_as_lists(member.value), member) for member in members if isinstance(member.value, tuple)]

    def convert(value: Any) -> Any:
        for form, member in listed:
            if form == value:
                return member
        return by_value(value)

    return convert if listed else by_value


def _as_lists(value: Any) -> Any:
    return [_as_lists(item) for item in value] if isinstance(value, (tuple, list)) else stored_choice(value)


def _first_match(converters: Sequence[Convert], value: Any) -> Any:
    errors: Dict[str, ValidationError] = {}
    for convert in converters:
        try:
            return convert(value)
        except ValidationError as error:
            errors.setdefault(str(error), error)
    if len(errors) == 1:
        raise errors.popitem()[1]
    raise ValidationError("no type of the union matches (%s)" % "; ".join(errors))


def _event(
    members: Members, converters: List[Convert], fields: Dict[str, Any], field: Optional[str], named: List[int]
) -> Any:
    """Builds the member of a union that is a codec, where no discriminator selects it. It does not guess."""
    if field is not None and not named:
        names = ", ".join(model.generic_name or model.cls.__name__ for model in members.models.values())
        raise ValidationError("expected one of %s" % names, "." + field)
    if members.discriminator is not None and not named:
        name, choices = members.discriminator
        raise ValidationError("expected one of %s" % ", ".join(map(repr, choices)), "." + name)
    if len(named) == 1:
        return converters[named[0]](fields)
    groups = members.closest(fields, named or list(members.models))
    for group in groups:
        values = []
        for index in group:
            with contextlib.suppress(ValidationError):
                values.append(converters[index](fields))
        if any(type(value) is not type(values[0]) or value != values[0] for value in values[1:]):
            reason = "the record fits %s equally well; append it with the union as the codec, which stores its class"
            raise ValidationError(reason % " and ".join(type(value).__name__ for value in values))
        if values:
            return values[0]
    return _first_match([converters[index] for group in groups for index in group], fields)


def _union(union: Either, converters: List[Convert]) -> Convert:
    scalars = [member.cls for member in union.members if isinstance(member, Scalar)]
    lenient = [_scalar(cls, all_forms(cls)) for cls in scalars if cls in LENIENT_FORMS]
    indices = [index for index, member in enumerate(union.members) if member != NULL]
    in_order = [converters[index] for index in indices] + lenient
    analysed: List[Members] = []

    def convert(value: Any) -> Any:
        if type(value) in scalars:
            return value
        if len(indices) == 1 or type(value) not in (dict, list):
            return _first_match(in_order, value)
        # The fields of a member that refers to this union are known only now.
        if not analysed:
            analysed.append(Members(union))
        members, candidates = analysed[0], indices
        if type(value) is dict:
            selected = members.discriminated(value)
            if selected is not None:
                return converters[selected](value)
            field, named = members.named(value)
            if named:
                value, candidates = without(value, field), named
            if union.is_codec:
                return _event(members, converters, value, field, named)
        if len(candidates) > 1:
            candidates = members.by_fit(value, candidates)
        return _first_match([converters[index] for index in candidates], value)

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


def _constructor(model: Model) -> Convert:
    """Returns the function that makes an instance from a dict of its fields."""
    cls = model.cls
    if is_typed_dict(cls) or is_named_tuple(cls):
        return lambda given: cls(**given)
    fields = dataclasses.fields(cls)
    assigned = [field.name for field in fields if not field.init]
    needed = [field.name for field in model.init_only if field.is_required]

    def construct(given: Dict[str, Any]) -> Any:
        if all(name in given for name in needed):
            late = {name: given.pop(name) for name in assigned if name in given}
            instance = cls(**given)
        else:
            # An `InitVar` is not stored. As `pickle` does, restore the fields without the constructor.
            late = {field.name: given[field.name] if field.name in given else _default(field) for field in fields}
            instance = object.__new__(cls)
        for name, field in late.items():
            object.__setattr__(instance, name, field)
        return instance

    return construct if assigned or needed else lambda given: cls(**given)


def _default(field: Any) -> Any:
    if field.default is dataclasses.MISSING and field.default_factory is dataclasses.MISSING:
        raise ValidationError("the field is missing", "." + field.name)
    return field.default_factory() if field.default is dataclasses.MISSING else field.default


class _Compiler:
    """Turns shapes into functions, so that no annotation is inspected per record."""

    def __init__(self) -> None:
        #: Lets a class or a type alias refer to itself.
        self._known: Dict[Shape, Convert] = {}

    def compile(self, shape: Shape) -> Convert:
        if isinstance(shape, Scalar):
            return _scalar(shape.cls, all_forms(shape.cls))
        if isinstance(shape, Choice):
            return _literal(shape.values) if shape.cls is None else _enum(shape.cls, shape.values)
        if isinstance(shape, Either):
            return _union(shape, [self._member(member) for member in shape.members])
        if isinstance(shape, Row):
            return _items(tuple, [self.compile(item) for item in shape.items], True)
        if isinstance(shape, Items):
            return _items(_constructed(shape.cls.__name__, shape.cls), [self.compile(shape.item)], False)
        if isinstance(shape, Entries):
            return _mapping(key_validator(shape.key), self.compile(shape.value))
        if isinstance(shape, Foreign):
            model = unwrapped(shape)
            return _constructed(model.cls.__name__ if isinstance(model, Model) else "value", shape.decode)
        if isinstance(shape, Model):
            return self._known.get(shape) or self._model(shape)
        if isinstance(shape, Recursion):
            return self._known.get(shape) or self._recursion(shape)
        return lambda value: value

    def _recursion(self, shape: Recursion) -> Convert:
        self._known[shape] = lambda value: convert(value)
        convert: Convert = self.compile(shape.target)
        return convert

    def _member(self, shape: Shape) -> Convert:
        return _scalar(shape.cls, FORMS[shape.cls]) if isinstance(shape, Scalar) else self.compile(shape)

    def _model(self, model: Model) -> Convert:
        #: Name, converter, and whether the field is required.
        fields: List[Tuple[str, Convert, bool]] = []
        positions: Optional[Sequence[str]] = model.cls._fields if is_named_tuple(model.cls) else None
        construct = _constructed(model.cls.__name__, _constructor(model))

        def convert(value: Any) -> Any:
            if type(value) is not dict:
                if positions is None or type(value) is not list or len(value) > len(positions):
                    raise _expected("an object" if positions is None else "at most %d items" % len(positions), value)
                value = dict(zip(positions, value))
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
            return construct(given)

        self._known[model] = convert
        fields.extend((field.name, self.compile(field.shape), field.is_required) for field in model.fields)
        fields.extend((field.name, self.compile(field.shape), False) for field in model.init_only)
        return convert
