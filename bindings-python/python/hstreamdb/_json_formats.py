"""The JSON functions of pydantic, msgspec and protobuf."""

import base64
import datetime
import decimal
import functools
import importlib
import inspect
import json
from typing import Any, Collection, Dict, List, NamedTuple, Optional

from . import _pydantic_shapes
from ._annotations import bare, class_of
from ._libraries import core_schema, is_instance, is_subclass, of_msgspec, of_pydantic, with_options
from ._restoring import restorer
from ._shapes import Convert, Model, Opaque, Shape, within

Options = Dict[str, Any]


class Format(NamedTuple):
    """A type with the JSON functions of its library."""

    shape: Shape
    #: Returns the text of a value, as bytes.
    dump: Convert
    #: Returns the value of a text.
    load: Convert
    #: Returns the value of a structured record's fields.
    convert: Convert
    #: Returns the dicts and lists of a text.
    parse: Convert = json.loads


def format_of(hint: Any, library: Optional[str], options: Options) -> Format:
    """Raises `TypeError` for a type without a library, and for an unknown option."""
    cls = class_of(bare(hint))
    if library not in (None, "pydantic", "msgspec"):
        raise TypeError('JsonCodec: library must be "pydantic" or "msgspec"; got %r' % (library,))
    if is_instance(hint, "pydantic.type_adapter", "TypeAdapter"):
        return _of_pydantic(hint, options)
    if is_subclass(cls, "google.protobuf.message", "Message"):
        return _of_protobuf(cls, options)
    is_struct = is_subclass(cls, "msgspec", "Struct")
    if hasattr(cls, "__pydantic_validator__") or (library == "pydantic" and not is_struct):
        return _of_pydantic(importlib.import_module("pydantic").TypeAdapter(hint), options)
    if is_struct or library == "msgspec":
        return _of_msgspec(hint, options)
    raise TypeError('JsonCodec: %r has no JSON rules of its own; add library="pydantic" or library="msgspec"' % (hint,))


def parse_exactly(text: bytes) -> Any:
    """Parses a text so that `text_of` restores all digits."""
    return json.loads(text, parse_float=decimal.Decimal)


def text_of(value: Any) -> str:
    """Returns the JSON text of native values. Times and bytes get the forms of protobuf's JSON."""
    if isinstance(value, dict) and value and all(type(key) is int for key in value):
        # These are the indices of pydantic's `AliasPath`.
        value = [value.get(index) for index in (*range(max(value) + 1), *range(min(value), 0))]
    if isinstance(value, dict):
        return "{%s}" % ",".join("%s:%s" % (json.dumps(name), text_of(part)) for name, part in value.items())
    if isinstance(value, list):
        return "[%s]" % ",".join(map(text_of, value))
    if isinstance(value, (datetime.date, datetime.time)):
        return '"%s"' % value.isoformat()
    if isinstance(value, datetime.timedelta):
        return '"%ss"' % decimal.Decimal(value // value.resolution).scaleb(-6)
    if isinstance(value, bytes):
        return '"%s"' % base64.b64encode(value).decode()
    return str(value) if isinstance(value, decimal.Decimal) else json.dumps(value)


def _keywords(function: Any) -> List[str]:
    return [name for name, each in inspect.signature(function).parameters.items() if each.default is not each.empty]


def _split(options: Options, *groups: Collection[str]) -> List[Options]:
    """Returns the options of each function, given the names that it takes."""
    known = sorted({name for group in groups for name in group})
    for name in options:
        if name not in known:
            raise TypeError("JsonCodec: unknown option %r; the library has %s" % (name, ", ".join(known)))
    return [{name: value for name, value in options.items() if name in group} for group in groups]


def _of_pydantic(model: Any, options: Options) -> Format:
    readable = {"strict", "context", "extra", "by_name"}.intersection(_keywords(model.validate_json))
    writing, reading = _split({"by_alias": True, **options}, _keywords(model.dump_json), readable)
    if not writing["by_alias"] and "by_name" in readable:
        reading.setdefault("by_name", True)
    shape = _pydantic_shapes.shape_of(core_schema(model))
    dump = with_options(model.serializer.to_json, writing)
    load = with_options(model.validator.validate_json, reading)
    fields = (field for each in within(shape) if isinstance(each, Model) for field in each.fields)
    if writing["by_alias"] and any(field.sources for field in fields):
        load = functools.partial(_load_renamed, restorer(shape, None, ()), load)
    # Most streams have no structured records, and a large model takes long to analyse.
    converter = functools.lru_cache(maxsize=1)(lambda: of_pydantic(model, **reading))
    parse = getattr(importlib.import_module("pydantic_core"), "from_json", json.loads)
    return Format(shape, dump, load, lambda fields: converter().decode(fields), parse)


def _load_renamed(rename: Convert, load: Convert, text: bytes) -> Any:
    """pydantic does not read a serialization alias, and would silently take the field's default."""
    return load(text_of(rename(parse_exactly(text))))


def _of_msgspec(hint: Any, options: Options) -> Format:
    msgspec = importlib.import_module("msgspec")
    writing, reading, converting = _split(
        options,
        ("enc_hook", "decimal_format", "uuid_format", "order"),
        ("strict", "dec_hook", "float_hook"),
        ("strict", "dec_hook"),
    )
    dump, load = msgspec.json.Encoder(**writing).encode, msgspec.json.Decoder(hint, **reading).decode
    converter = of_msgspec(msgspec, hint, **converting)
    return Format(converter.shape, dump, load, converter.decode, msgspec.json.decode)


def _of_protobuf(cls: Any, options: Options) -> Format:
    library = importlib.import_module("google.protobuf.json_format")
    options = {"indent": None, "ignore_unknown_fields": True, **options}
    writing, reading = _split(options, _keywords(library.MessageToJson), _keywords(library.Parse))

    def dump(message: Any) -> Any:
        return library.MessageToJson(message, **writing).encode()

    def load(text: Any) -> Any:
        return library.Parse(text, cls(), **reading)

    return Format(Opaque(), dump, load, lambda fields: load(text_of(fields)))
