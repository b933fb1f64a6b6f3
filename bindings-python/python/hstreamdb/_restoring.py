"""Prepares the fields of a record for the validator of pydantic or msgspec.

Nothing is refused here. A value that does not fit its shape stays as it is, and the library reports it.
"""

import decimal
from typing import Any, Callable, Dict, List, Optional, Sequence, Tuple

from ._shapes import Choice, Convert, Either, Entries, Field, Items, Model, Row, Scalar, Shape, unwrapped, within
from ._unions import Members, without
from ._validation import ValidationError, key_validator, validator


def needs_restoring(shape: Shape) -> bool:
    """Whether the library could misread a record: it has renamed fields, or names the class of a union member."""
    return any(
        (isinstance(each, Model) and any(field.sources for field in each.fields))
        or (isinstance(each, Either) and Members(each).type_field is not None)
        for each in within(shape)
    )


def restorer(shape: Shape, decoder_of: Optional[Callable[[type], Convert]], converted: Tuple[type, ...]) -> Convert:
    """Returns a function that moves fields to their validation aliases, and builds named union members.

    It also gives the values of the `converted` kinds of shapes their declared types. `decoder_of` builds a member.
    """
    return _Compiler(decoder_of, converted).compile(shape)


def _same(value: Any) -> Any:
    return value


def _tolerant(convert: Convert) -> Convert:
    def restore(value: Any) -> Any:
        try:
            return convert(value)
        except (ValidationError, TypeError):
            return value

    return restore


def _with_integers(value: Any) -> Any:
    """Restores the integers beyond 64 bits, which are stored as decimals."""
    if type(value) is dict:
        return {name: _with_integers(field) for name, field in value.items()}
    if type(value) is list:
        return [_with_integers(item) for item in value]
    if isinstance(value, decimal.Decimal) and value.as_tuple().exponent == 0 and not -(2**63) <= value < 2**63:
        return int(value)
    return value


def _put(fields: Dict[Any, Any], path: Sequence[Any], value: Any) -> None:
    """pydantic looks up the index of an `AliasPath` in a dict as well as in a list."""
    for step in path[:-1]:
        inner = fields.get(step)
        fields[step] = dict(inner) if type(inner) is dict else {}
        fields = fields[step]
    fields[path[-1]] = value


class _Compiler:
    def __init__(self, decoder_of: Optional[Callable[[type], Convert]], converted: Tuple[type, ...]) -> None:
        self._decoder_of = decoder_of
        self._converted = converted
        #: Lets a class refer to itself.
        self._known: Dict[Model, Convert] = {}

    def compile(self, shape: Shape) -> Convert:
        shape = unwrapped(shape)
        if not self._converted and not needs_restoring(shape):
            return _same
        if isinstance(shape, (Scalar, Choice)):
            return _tolerant(validator(shape)) if isinstance(shape, self._converted) else _same
        if isinstance(shape, Model):
            return self._known.get(shape) or self._model(shape)
        if isinstance(shape, Either):
            return self._union(shape)
        if isinstance(shape, Entries):
            return self._entries(shape)
        if isinstance(shape, Items):
            item, build = self.compile(shape.item), _tolerant(shape.cls) if Items in self._converted else _same
            return lambda value: build([item(each) for each in value]) if type(value) is list else value
        if isinstance(shape, Row):
            return self._row([self.compile(each) for each in shape.items])
        return _with_integers

    def _row(self, items: List[Convert]) -> Convert:
        build = tuple if Row in self._converted else list

        def restore(value: Any) -> Any:
            if type(value) is not list or len(value) != len(items):
                return value
            return build([item(each) for item, each in zip(items, value)])

        return restore

    def _entries(self, shape: Entries) -> Convert:
        key_shape, field = unwrapped(shape.key), self.compile(shape.value)
        is_converted = isinstance(key_shape, (Scalar, Choice)) and isinstance(key_shape, self._converted)
        key = _tolerant(key_validator(key_shape)) if is_converted else _same
        return lambda value: {key(name): field(each) for name, each in value.items()} if type(value) is dict else value

    def _union(self, union: Either) -> Convert:
        members, restorers = Members(union), [self.compile(member) for member in union.members]
        scalars = [shape.cls for shape in members.shapes if isinstance(shape, Scalar)]
        only_names = all(each is _same for each in restorers)

        def restore(value: Any) -> Any:
            if type(value) in scalars:
                return value
            if type(value) is not dict or not members.objects:
                return next((each for each in (member(value) for member in restorers) if each is not value), value)
            field, named = members.named(value)
            if named and self._decoder_of is not None:
                fields = without(value, field)
                return self._decoder_of(members.models[members.by_fit(fields, named)[0]].cls)(fields)
            if only_names:
                return value
            selected = members.objects[0] if len(members.objects) == 1 else members.discriminated(value)
            return restorers[members.by_fit(value, members.objects)[0] if selected is None else selected](value)

        return restore

    def _model(self, model: Model) -> Convert:
        fields: List[Tuple[Field, Convert]] = []
        names = {field.name for field in model.fields}

        def is_moved(field: Field, value: Dict[str, Any]) -> bool:
            # Another writer may have used the validation alias.
            return bool(field.sources) and not any(path[0] in value and path[0] not in names for path in field.sources)

        def restore(value: Any) -> Any:
            if type(value) is not dict:
                return value
            restored, moved = dict(value), []
            for field, restore_field in fields:
                if field.name in value and is_moved(field, value):
                    moved.append((field.sources[0], restore_field(restored.pop(field.name))))
                elif field.name in value:
                    restored[field.name] = restore_field(value[field.name])
            for path, each in moved:
                _put(restored, path, each)
            return restored

        self._known[model] = restore
        compiled = ((field, self.compile(field.shape)) for field in model.fields)
        fields.extend((field, each) for field, each in compiled if field.sources or each is not _same)
        return restore
