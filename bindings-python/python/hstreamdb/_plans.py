"""Describes a model for the extension's `Plan`, if no value of the declared types can change in a round trip."""

import sys
from typing import Any, List, Optional, Tuple

from ._shapes import (
    NULL,
    Anything,
    Checked,
    Choice,
    Either,
    Entries,
    Foreign,
    Items,
    Model,
    Scalar,
    Shape,
    either,
    stored_choice,
    unwrapped,
    within,
)
from ._unions import Members

#: A kind and its detail.
Plan = Tuple[str, Any]

#: A larger integer has a type label.
_MAX_PLAIN_INTEGER = 2**53 - 1


class _Unplanned(Exception):
    """The model needs the general path."""


def plan_of(shape: Shape) -> Optional[Plan]:
    try:
        plan = _plan(shape, ())
    except _Unplanned:
        return None
    return plan if plan[0] == "models" else None


def can_build(shape: Shape) -> bool:
    """Whether the plan can also construct the instances."""
    return all(each.is_positional for each in within(shape) if isinstance(each, Model))


def _require(condition: object) -> None:
    if not condition:
        raise _Unplanned


def _constant(value: Any) -> Any:
    _require(type(value) is str or (type(value) is int and abs(value) <= _MAX_PLAIN_INTEGER))
    return value


def _plan(shape: Shape, enclosing: Tuple[Model, ...]) -> Plan:
    if isinstance(shape, Foreign):
        return _plan(shape.inner, enclosing)
    if isinstance(shape, Checked) and shape.limits is not None:
        return "limited", (_plan(shape.inner, enclosing), shape.limits)
    if isinstance(shape, Anything):
        return "json", None
    if isinstance(shape, Scalar):
        _require(shape != NULL and shape.cls is not bytearray)
        return (shape.cls.__name__, None) if shape.cls in (str, int, float, bool) else ("scalar", shape.cls)
    if isinstance(shape, Choice):
        stored = [_constant(stored_choice(value)) for value in shape.values]
        _require(len(set(stored)) == len(stored))
        return "choice", list(zip(shape.values, stored))
    if isinstance(shape, Items) and shape.cls is list:
        return "list", _plan(shape.item, enclosing)
    if isinstance(shape, Entries) and shape.key in (Scalar(str), Anything()):
        return "dict", _plan(shape.value, enclosing)
    if isinstance(shape, Either):
        return _union(shape, enclosing)
    if isinstance(shape, Model):
        return "models", [_model(shape, enclosing)]
    raise _Unplanned


def _union(union: Either, enclosing: Tuple[Model, ...]) -> Plan:
    others = [member for member in union.members if member != NULL]
    if len(others) < len(union.members):
        return "optional", _plan(either(others), enclosing)
    members, plans = Members(union), [_plan(member, enclosing) for member in union.members]
    _require(all(isinstance(unwrapped(member), Model) for member in union.members))
    models = [models[0] for _, models in plans]
    _require(len({cls.__name__ for cls, _ in models}) == len(models))
    if members.discriminator is None:
        _require(union.is_codec)
        for cls, fields in models:
            fields.append((members.type_field, None, 0, cls.__name__))
    return "models", models


def _model(model: Model, enclosing: Tuple[Model, ...]) -> Tuple[type, List[Any]]:
    _require(model.is_plain and model not in enclosing)
    # The only field of an object could make it a type label.
    _require(len(model.fields) != 1 or not model.fields[0].name.startswith("$"))
    fields: List[Any] = []
    for position, field in enumerate(model.fields):
        plan = _plan(field.shape, (*enclosing, model))
        fields.append((field.name, sys.intern(field.attribute), position, plan))
    if model.tag is not None:
        fields.append((model.tag[0], None, 0, _constant(model.tag[1])))
    return model.cls, fields
