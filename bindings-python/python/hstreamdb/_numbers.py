"""Keeps floats out of the fields that are declared as decimals, in appended values and in raw JSON records."""

import decimal
import json
import re
from collections import deque
from typing import Any, Callable, Dict, List, Optional, Tuple, Union

from ._shapes import Either, Entries, Items, Model, Row, Scalar, Shape, unwrapped, within
from ._unions import Members

Test = Callable[[Any], bool]

_DECIMAL, _INTEGER, _FLOAT = Scalar(decimal.Decimal), Scalar(int), Scalar(float)
#: A float keeps 15 digits, unless the exponent is extreme.
_LONG_NUMBER = re.compile(rb"[0-9][0-9.]{15}|[0-9][eE]-?[0-9]{3}")
_COLLECTIONS = (list, tuple, set, frozenset, deque)


def float_finder(shape: Shape) -> Optional[Test]:
    """Returns a test for a float with a fraction in a decimal field of a value, or `None` if it has no such field."""
    return _finder(shape, {})


def with_decimals(stored: Any, declared: Any) -> Any:
    """Replaces each float of a record for which `declared`, the record of the value that was read, has the decimal."""
    if isinstance(stored, dict) and isinstance(declared, dict):
        return {name: with_decimals(part, declared.get(name)) for name, part in stored.items()}
    if isinstance(stored, list) and isinstance(declared, list) and len(stored) == len(declared):
        return list(map(with_decimals, stored, declared))
    is_same = type(stored) is float and isinstance(declared, decimal.Decimal) and float(declared) == stored
    return declared if is_same else stored


def _is_stray(value: Any) -> bool:
    # A small whole float is stored like an integer, which SQL and tables combine with decimals exactly.
    return isinstance(value, float) and not (value.is_integer() and abs(value) < 2**53)


def _finder(shape: Shape, known: Dict[Model, Test]) -> Optional[Test]:
    shape = unwrapped(shape)
    if not any(each == _DECIMAL for each in within(shape)):
        return None
    if isinstance(shape, Scalar):
        return _is_stray
    if isinstance(shape, Model):
        return known.get(shape) or _model_finder(shape, known)
    tests = [test for test in (_finder(part, known) for part in shape.parts()) if test is not None]
    if isinstance(shape, Either) and _FLOAT in map(unwrapped, shape.members):
        tests = [test for test in tests if test is not _is_stray]
    part: Test = tests[0] if len(tests) == 1 else lambda value: any(test(value) for test in tests)
    if isinstance(shape, Either):
        return part
    if isinstance(shape, Entries):
        return lambda value: isinstance(value, dict) and any(map(part, value.values()))
    return lambda value: isinstance(value, _COLLECTIONS) and any(map(part, value))


def _model_finder(model: Model, known: Dict[Model, Test]) -> Test:
    tests: List[Tuple[str, Test]] = []

    def find(value: Any) -> bool:
        for name, test in tests:
            part = value.get(name) if isinstance(value, dict) else getattr(value, name, None)
            if part is not None and test(part):
                return True
        return False

    known[model] = find
    for field in model.fields:
        found = _finder(field.shape, known)
        if found is not None:
            tests.append((field.attribute, found))
    return find


def digit_restorer(shape: Shape) -> Optional[Callable[[Any, bytes], Any]]:
    """Returns `Adapter.with_digits`, or `None` if the shape has no decimal and no integer."""

    def with_digits(fields: Any, text: bytes) -> Any:
        if not _LONG_NUMBER.search(text):
            return fields
        return _with_digits(shape, fields, json.loads(text, parse_float=decimal.Decimal))

    return with_digits if any(each in (_DECIMAL, _INTEGER) for each in within(shape)) else None


def _with_digits(shape: Shape, value: Any, exact: Any) -> Any:
    """`exact` is the same part of the record, parsed without floats."""
    shape = unwrapped(shape)
    if type(value) is float and type(exact) in (int, decimal.Decimal):
        declared = [unwrapped(each) for each in shape.members] if isinstance(shape, Either) else [shape]
        if _INTEGER in declared and type(exact) is int:
            return exact
        is_rounded = _DECIMAL in declared and _FLOAT not in declared and decimal.Decimal(repr(value)) != exact
        return decimal.Decimal(exact) if is_rounded else value
    if not isinstance(value, (dict, list)) or type(exact) is not type(value):
        return value
    return _with_parts(shape, value, exact)


def _with_parts(shape: Shape, value: Union[Dict[str, Any], List[Any]], exact: Any) -> Any:
    if isinstance(shape, Either):
        return _with_digits(_member(shape, value), value, exact)
    if isinstance(value, list):
        if not isinstance(shape, (Items, Row, Model)):
            return value
        items = [shape.item] * len(value) if isinstance(shape, Items) else shape.parts()
        return [_with_digits(*parts) for parts in zip(items, value, exact)] + value[len(items) :]
    shapes: Dict[str, Shape] = {}
    if isinstance(shape, Entries):
        shapes = dict.fromkeys(value, shape.value)
    elif isinstance(shape, Model):
        shapes = {path[0]: _at(path[1:], field.shape) for field in shape.fields for path in field.paths}
    return {
        name: _with_digits(shapes[name], part, exact[name]) if name in shapes else part for name, part in value.items()
    }


def _at(path: Tuple[Any, ...], shape: Shape) -> Shape:
    """Returns the shape of the containers that an `AliasPath` leads through."""
    for step in reversed(path):
        shape = Items(list, shape) if isinstance(step, int) else Entries(Scalar(str), shape)
    return shape


def _member(union: Either, value: Any) -> Shape:
    members = Members(union)
    if type(value) is dict:
        selected = members.discriminated(value)
        candidates = members.named(value)[1] or members.objects if selected is None else [selected]
    else:
        candidates = [index for index, each in enumerate(members.shapes) if isinstance(each, (Items, Row, Model))]
    return union.members[members.by_fit(value, candidates)[0]] if candidates else Shape()
