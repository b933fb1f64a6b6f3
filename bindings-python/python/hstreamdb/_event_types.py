"""Stores which class a record has, and warns a codec that cannot refuse the records of another class."""

import logging
from collections.abc import Collection, Mapping
from typing import Any, Dict, List, Optional

from ._annotations import is_typed_dict
from ._shapes import Convert, Either, Entries, Items, Model, Row, Scalar, Shape, generic_origin, unwrapped
from ._unions import ESCAPED_TYPE, TYPE, Members, field_names


def union_encoder(members: Members, encoders: Dict[type, Convert]) -> Convert:
    """Returns the encoder of a union that is a codec. `encoders` has the one of each class."""
    by_class: Dict[type, List[Model]] = {}
    for model in members.models.values():
        by_class.setdefault(model.cls, []).append(model)
    for model in members.models.values():
        # An instance of `Envelope` can stand for one of `Envelope[Money]`.
        if generic_origin(model.cls) not in encoders:
            by_class.setdefault(generic_origin(model.cls), []).append(model)
    has_dicts = any(map(is_typed_dict, encoders))

    def encode(value: Any) -> Any:
        models = next((by_class[base] for base in type(value).__mro__ if base in by_class), None)
        if models is None and has_dicts and isinstance(value, dict):
            # A dict does not know its `TypedDict`.
            return value
        if models is None:
            raise TypeError(
                "expected %s, got %s" % (" or ".join(cls.__name__ for cls in encoders), type(value).__name__)
            )
        model, name = models[0], models[0].cls.__name__
        if len(models) > 1:
            model = next((each for each in models if _describes(each, value)), model)
            name = model.generic_name or model.cls.__name__
        fields = encoders[model.cls](value)
        # A library can omit a discriminator that has its default.
        if type(fields) is not dict or members.discriminated(fields) is not None:
            return fields
        return {**fields, members.name_field: name}

    return encode


def _describes(shape: Shape, value: Any) -> bool:
    """Whether the value has exactly the declared classes."""
    shape = unwrapped(shape)
    if isinstance(shape, Either):
        return any(_describes(member, value) for member in shape.members)
    if isinstance(shape, Model) and not issubclass(shape.cls, dict):
        return type(value) in (shape.cls, generic_origin(shape.cls)) and all(
            _describes(field.shape, getattr(value, field.attribute, None)) for field in shape.fields
        )
    if isinstance(shape, Items):
        return isinstance(value, Collection) and all(_describes(shape.item, item) for item in value)
    if isinstance(shape, Row):
        return isinstance(value, tuple) and all(map(_describes, shape.items, value))
    if isinstance(shape, Entries):
        return isinstance(value, Mapping) and all(_describes(shape.value, each) for each in value.values())
    return not isinstance(shape, Scalar) or isinstance(value, shape.cls)


def naming_twins(shape: Shape, encode: Convert) -> Convert:
    """Extends the encoder of a `TypeAdapter`. It names the members whose fields do not tell them apart."""
    members = _members(shape)
    if members is None or members.type_field is None:
        return encode
    # A reader of the class alone must be able to ignore the name.
    names = {cls: {members.type_field: cls.__name__} for cls in members.twins() if _ignores_extra(cls)}

    def encode_named(value: Any) -> Any:
        fields = encode(value)
        return {**fields, **names[type(value)]} if type(value) in names and type(fields) is dict else fields

    return encode_named


def _members(shape: Shape) -> Optional[Members]:
    shape = unwrapped(shape)
    return Members(shape) if isinstance(shape, Either) else None


def _ignores_extra(cls: type) -> bool:
    config = getattr(cls, "model_config", None) or getattr(cls, "__pydantic_config__", {})
    return config.get("extra") in (None, "ignore")


def warning_of_others(shape: Shape, decode: Convert) -> Convert:
    """Extends the decoder of a class or a `TypeAdapter`, to which `type` may be an ordinary unknown field.

    It logs once if a record seems to have another class.
    """
    members = _members(shape)
    models = members.models.values() if members else [unwrapped(shape)]
    declared = {model.cls: field_names(model) for model in models if isinstance(model, Model)}
    twins = {cls for cls in members.twins() if _ignores_extra(cls)} if members and members.type_field else set()

    def decode_watched(fields: Dict[str, Any]) -> Any:
        field = ESCAPED_TYPE if ESCAPED_TYPE in fields else TYPE
        name, value = fields.get(field), decode(fields)
        cls = type(value)
        if (name is None and cls not in twins) or cls not in declared:
            return value
        if name is None:
            reason = "does not name its class and fits several"
        elif field not in declared[cls] and _is_other_class(name, cls):
            reason = 'names another class in its field "%s"' % field
        else:
            return value
        if declared.pop(cls, None) is not None:
            logging.getLogger("hstreamdb").warning(
                "a record that %s was read as %s; if the stream has several event types, give its writers and "
                "readers their union as the codec, as in codec=A | B",
                reason,
                cls.__name__,
            )
        return value

    return decode_watched


def _is_other_class(name: Any, cls: type) -> bool:
    if not isinstance(name, str) or not name[:1].isupper():
        return False
    return name.partition("[")[0] != cls.__name__.partition("[")[0]
