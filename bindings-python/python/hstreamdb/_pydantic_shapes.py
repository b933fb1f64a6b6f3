"""Reads the shape of a pydantic 2 type from its core schema.

A schema with an unknown key counts as `Checked`, so a feature of a later pydantic cannot change a value unnoticed.
"""

import datetime
import decimal
import enum
import sys
import uuid
from typing import Any, Dict, Optional, Tuple

from ._shapes import (
    NULL,
    Anything,
    Checked,
    Choice,
    Entries,
    Field,
    Items,
    Limit,
    Model,
    Opaque,
    Recursion,
    Row,
    Scalar,
    Shape,
    either,
    is_plain_limit,
)

Schema = Dict[str, Any]

_SCALARS: Dict[str, type] = {
    "none": type(None),
    "bool": bool,
    "int": int,
    "float": float,
    "str": str,
    "bytes": bytes,
    "decimal": decimal.Decimal,
    "datetime": datetime.datetime,
    "date": datetime.date,
    "time": datetime.time,
    "timedelta": datetime.timedelta,
    "uuid": uuid.UUID,
}
_COLLECTIONS: Dict[str, type] = {"list": list, "set": set, "frozenset": frozenset, "tuple-variable": tuple}
#: The key of the wrapped schema, for the kinds that run other code.
_WRAPPERS = {
    "function-after": "schema",
    "function-before": "schema",
    "function-wrap": "schema",
    "custom-error": "schema",
    "json-or-python": "json_schema",
    "lax-or-strict": "lax_schema",
}
#: The keys of schemas, fields and configurations that neither refuse nor change a value of the declared type.
_HARMLESS = frozenset(
    """type ref metadata schema definitions schema_ref cls config fields model_name dataclass_name name title
    generic_origin items_schema keys_schema values_schema choices discriminator expected members sub_type
    microseconds_precision default default_factory default_factory_takes_data validate_default copy_default
    frozen slots kw_only init validation_alias serialization_alias populate_by_name validate_by_name validate_by_alias
    serialize_by_alias from_attributes hide_input_in_errors loc_by_alias revalidate_instances cache_strings""".split()
)
#: The keys that are harmless while they are false or empty.
_SWITCHES = frozenset("strict custom_init root_model post_init computed_fields collect_init_only init_only".split())
#: The keys that can refuse a scalar, but do not change it.
_CONSTRAINTS = frozenset(
    "gt ge lt le multiple_of allow_inf_nan max_digits decimal_places pattern version tz_constraint now_op".split()
)


def shape_of(schema: Schema) -> Shape:
    return _Reader().shape(schema)


def _is_harmless(schema: Schema) -> bool:
    return schema.get("init", True) and all(
        key in _HARMLESS
        or (key in _SWITCHES and not value)
        or (key in ("extra_behavior", "extra_fields_behavior") and value != "allow")
        for key, value in schema.items()
    )


def _limits(schema: Schema, shape: Shape) -> Optional[Tuple[Limit, ...]]:
    """Returns `Checked.limits`."""
    kind = schema["type"]
    if kind not in (*_SCALARS, "list", "dict"):
        return None
    others = {key: value for key, value in schema.items() if not _is_harmless({key: value})}
    if kind in ("bool", "int", "float", "str"):
        others.pop("strict", None)
    limits = tuple((key, others.pop(key)) for key in list(others) if is_plain_limit(shape, key, others[key]))
    if not others:
        return limits
    # A stored time loses its offset.
    if kind not in _SCALARS or not _CONSTRAINTS.issuperset(others) or type(others.get("tz_constraint")) is int:
        return None
    if kind == "datetime" and any(getattr(bound, "tzinfo", True) is None for bound in others.values()):
        return None
    core = sys.modules["pydantic_core"]
    try:
        return (*limits, ("test", core.SchemaValidator({"type": kind, **others}).isinstance_python))
    except core.SchemaError:
        # The pattern needs the model's `regex_engine`.
        return None


def _sources(attribute: str, alias: Any, config: Schema) -> Tuple[Tuple[Any, ...], ...]:
    """An alias is a name, a path, or a list of paths."""
    if alias is None or not config.get("validate_by_alias", True):
        return ((attribute,),)
    paths = [[alias]] if isinstance(alias, str) else alias if isinstance(alias[0], list) else [alias]
    by_name = [[attribute]] if config.get("populate_by_name") or config.get("validate_by_name") else []
    return tuple(map(tuple, paths + by_name))


class _Reader:
    def __init__(self) -> None:
        self._definitions: Dict[str, Schema] = {}
        #: By reference.
        self._known: Dict[str, Shape] = {}

    def shape(self, schema: Optional[Schema]) -> Shape:
        if schema is None:
            return Anything()
        reference, recursion = schema.get("ref"), Recursion()
        if reference is not None:
            self._known[reference] = recursion
        shape = self._unchecked(schema)
        shape = shape if _is_harmless(schema) else Checked(shape, _limits(schema, shape))
        if reference is not None:
            self._known[reference] = recursion.target = shape
        return shape

    def _unchecked(self, schema: Schema) -> Shape:
        kind = schema["type"]
        if kind in _SCALARS:
            return Scalar(_SCALARS[kind])
        if kind in _COLLECTIONS:
            return Items(_COLLECTIONS[kind], self.shape(schema.get("items_schema")))
        # Before pydantic 2.7, only the strict schema of an enum names its class.
        cls = schema.get("strict_schema", {}).get("python_schema", {}).get("cls")
        if isinstance(cls, enum.EnumMeta):
            return Choice(tuple(cls), cls)
        if kind in _WRAPPERS:
            return Checked(self.shape(schema.get(_WRAPPERS[kind])))
        if kind == "any":
            return Anything()
        if kind in ("default", "definitions"):
            self._definitions.update((each["ref"], each) for each in schema.get("definitions", ()))
            return self.shape(schema["schema"])
        if kind == "definition-ref":
            reference = schema["schema_ref"]
            return self._known.get(reference) or self.shape(self._definitions.get(reference, {"type": "unknown"}))
        if kind == "nullable":
            return either([self.shape(schema["schema"]), NULL])
        if kind in ("union", "tagged-union"):
            choices = schema["choices"].values() if kind == "tagged-union" else schema["choices"]
            schemas = [each[0] if isinstance(each, tuple) else each for each in choices]
            union = either([self.shape(each) for each in schemas if isinstance(each, dict)], kind == "tagged-union")
            return Checked(union) if callable(schema.get("discriminator")) else union
        if kind == "literal":
            return Choice(tuple(schema["expected"]))
        if kind == "enum":
            return Choice(tuple(schema["members"]), schema["cls"])
        if kind in ("tuple", "tuple-positional"):
            items = tuple(map(self.shape, schema["items_schema"]))
            return Items(tuple, items[0]) if schema.get("variadic_item_index") == 0 else Row(items)
        if kind == "named-tuple":
            return Row(tuple(self.shape(field["schema"]) for field in schema["fields"]))
        if kind == "dict":
            return Entries(self.shape(schema.get("keys_schema")), self.shape(schema.get("values_schema")))
        if kind == "model" and schema.get("root_model"):
            return self.shape(schema["schema"])
        return self._model(schema) if kind in ("model", "dataclass", "typed-dict") else Opaque()

    def _model(self, schema: Schema) -> Shape:
        config, content = schema.get("config", {}), schema.get("schema", schema)
        is_plain = schema["type"] != "typed-dict" and all(map(_is_harmless, (schema, config, content)))
        # A validator with the mode "before" wraps the fields.
        while "fields" not in content and "schema" in content:
            content = content["schema"]
        model = Model(schema.get("cls", dict))
        model.extra = content.get("extra_behavior") or config.get("extra_fields_behavior") or "ignore"
        model.computed = tuple(
            each.get("alias") or each["property_name"] for each in content.get("computed_fields", ())
        )
        if "ref" in schema:
            self._known[schema["ref"]] = model
        fields = content.get("fields", {})
        for attribute, field in (
            fields.items() if isinstance(fields, dict) else ((each["name"], each) for each in fields)
        ):
            name = field.get("serialization_alias") or attribute
            sources = _sources(attribute, field.get("validation_alias"), config)
            is_plain = is_plain and _is_harmless(field) and sources[0] == (name,)
            is_required = field.get("required", True) and field["schema"]["type"] != "default"
            shape = self.shape(field["schema"])
            sources = () if (name,) in sources else sources
            model.fields.append(Field(attribute, name, shape, is_required, sources, field["schema"].get("default")))
        model.is_plain = is_plain and len({field.name for field in model.fields}) == len(model.fields)
        return model
