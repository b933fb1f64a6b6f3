"""Stores which class a record has."""

from collections.abc import Collection, Mapping
from typing import Any, Callable, Dict, List, Optional, Tuple

from ._annotations import is_typed_dict
from ._shapes import Convert, Either, Entries, Items, Model, Row, Scalar, Shape, generic_origin, unwrapped
from ._unions import ESCAPED_TYPE, TYPE, Members, field_names, without


def event_union(hint: Any, shape: Shape) -> Either:
    """Returns the shape of a union that is a codec. Raises `TypeError` unless its members are classes."""
    members = shape.members if isinstance(shape, Either) else (shape,)
    if not all(isinstance(unwrapped(member), Model) for member in members):
        raise TypeError("codec: every member of %r must be a class with named fields" % (hint,))
    return Either(members, is_codec=True)


def member_finder(members: Members) -> Callable[[Any], Tuple[Model, str]]:
    """Returns a function for the member that a value belongs to, and its stored name. It raises `TypeError`."""
    by_class: Dict[type, List[Model]] = {}
    for model in members.models.values():
        by_class.setdefault(model.cls, []).append(model)
    declared = list(by_class)
    for model in members.models.values():
        # An instance of `Envelope` can stand for one of `Envelope[Money]`.
        if generic_origin(model.cls) not in declared:
            by_class.setdefault(generic_origin(model.cls), []).append(model)

    def find(value: Any) -> Tuple[Model, str]:
        cls = type(value)
        models = by_class.get(cls) or next((by_class[base] for base in cls.__mro__ if base in by_class), None)
        if models is None:
            raise TypeError("expected %s, got %s" % (" or ".join(each.__name__ for each in declared), cls.__name__))
        if len(models) == 1:
            return models[0], models[0].cls.__name__
        model = next((each for each in models if _describes(each, value)), models[0])
        return model, model.generic_name or model.cls.__name__

    return find


def union_encoder(members: Members, encoders: Dict[type, Convert]) -> Convert:
    """Returns the encoder of a union that is a codec. `encoders` has the one of each class."""
    find, has_dicts = member_finder(members), any(map(is_typed_dict, encoders))

    def encode(value: Any) -> Any:
        if has_dicts and isinstance(value, dict) and type(value) not in encoders:
            # A dict does not know its `TypedDict`.
            return value
        model, name = find(value)
        fields = encoders[model.cls](value)
        # A library can omit a discriminator that has its default.
        if type(fields) is not dict or members.discriminated(fields) is not None:
            return fields
        return {**fields, members.name_field: name}

    return encode


def name_remover(shape: Shape) -> Optional[Convert]:
    """For a class that forbids unknown fields, returns a function that removes the name that a union has stored."""
    model = unwrapped(shape)
    if not isinstance(model, Model) or model.extra != "forbid":
        return None
    known = field_names(model).union(model.computed, (path[0] for field in model.fields for path in field.sources))
    # A generic class has a name such as `Page[Item]`.
    own_name = model.cls.__name__.partition("[")[0]

    def remove_name(fields: Dict[str, Any]) -> Any:
        field = ESCAPED_TYPE if ESCAPED_TYPE in fields else TYPE
        name = fields.get(field)
        is_own = isinstance(name, str) and name.partition("[")[0] == own_name
        return without(fields, field) if is_own and field not in known else fields

    return remove_name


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
    shape = unwrapped(shape)
    members = Members(shape) if isinstance(shape, Either) else None
    if members is None or members.type_field is None:
        return encode
    # A reader of the class alone must be able to ignore the name.
    tolerant = {model.cls for model in members.models.values() if model.extra == "ignore"}
    names = {cls: {members.type_field: cls.__name__} for cls in members.twins() & tolerant}

    def encode_named(value: Any) -> Any:
        fields = encode(value)
        return {**fields, **names[type(value)]} if type(value) in names and type(fields) is dict else fields

    return encode_named
