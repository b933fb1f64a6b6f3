"""Implements `JsonCodec`: raw records with the JSON text of a model's library."""

import functools
import json
import weakref
from typing import Any, Dict, Optional, Tuple

from . import _annotations
from ._annotations import bare, class_of, is_typed_dict, is_union
from ._conversions import ABSENT, are_equal
from ._event_types import event_union, member_finder, name_remover
from ._json_formats import Format, Options, format_of, parse_exactly, text_of
from ._json_losses import refuse_losses
from ._libraries import checking
from ._refusals import changed, converted_twice
from ._shapes import Convert, Either, Foreign, Model, Shape, stored_choice, unwrapped, within
from ._unions import ESCAPED_TYPE, TYPE, Members, field_names
from ._validation import validator
from .codec import JsonCodec

#: The encoder, the strict encoder and the decoder.
_Functions = Tuple[Convert, Convert, Convert]
_BY_INSTANCE: "weakref.WeakKeyDictionary[JsonCodec[Any], _Functions]" = weakref.WeakKeyDictionary()


def json_functions(codec: "JsonCodec[Any]", is_strict: bool) -> Tuple[Convert, Convert]:
    """Returns the encoder, and the decoder of bytes or fields. Raises `TypeError` for an invalid model or option."""
    if codec not in _BY_INSTANCE:
        key = codec.model, getattr(bare(codec.model), "__args__", ()), codec.library, tuple(codec.options.items())
        _BY_INSTANCE[codec] = (_functions if _is_hashable(key) else _functions.__wrapped__)(*key)
    encode, encode_strictly, decode = _BY_INSTANCE[codec]
    return encode_strictly if is_strict else encode, decode


def _is_hashable(value: Any) -> bool:
    try:
        hash(value)
    except TypeError:
        return False
    return True


@functools.lru_cache(maxsize=1024)
def _functions(hint: Any, _order: Any, library: Optional[str], options: Tuple[Tuple[str, Any], ...]) -> _Functions:
    is_event = is_union(bare(hint))
    form = _Events(hint, library, dict(options)).format if is_event else format_of(hint, library, dict(options))
    cls, dump = class_of(bare(hint)), form.dump
    has_class = isinstance(cls, type) and not is_event and not is_typed_dict(cls)
    dump_instance = checking(cls, dump) if has_class else dump
    models = {each.cls: each for each in within(form.shape) if isinstance(each, Model)}

    def round_trip(value: Any) -> Tuple[bytes, Any]:
        text = _object(dump_instance(value), value)
        try:
            return text, form.load(text)
        except Exception as cause:
            refuse_losses(models, value, None)
            reason = "the library cannot read its JSON back; correct the value, its type or the codec's options: %s"
            raise ValueError(reason % cause) from cause

    def encode(value: Any) -> Any:
        text, back = round_trip(value)
        if not are_equal(value, back):
            refuse_losses(models, value, back)
            again = dump(back)
            if again != text and dump(form.load(again)) != again:
                raise converted_twice("")
        return text

    def encode_strictly(value: Any) -> Any:
        text, back = round_trip(value)
        _require_equal(models, value, back, "")
        return text

    return encode, encode_strictly, _decoder(form)


def _object(text: bytes, value: Any) -> bytes:
    if text[:1] != b"{":
        reason = "a record has named fields, but the %s is not a JSON object; make it the field of a class"
        raise TypeError(reason % type(value).__name__)
    return text


def _require_equal(models: Dict[type, Model], value: Any, back: Any, path: str) -> None:
    if are_equal(value, back):
        return
    if type(value) is type(back) and type(value) in models:
        for name in (field.attribute for field in models[type(value)].fields):
            _require_equal(models, getattr(value, name, ABSENT), getattr(back, name, ABSENT), path + "." + name)
    raise changed(value, back, path)


def _decoder(form: Format) -> Convert:
    remove_name = name_remover(form.shape)

    def decode(payload: Any) -> Any:
        if type(payload) is not bytes:
            return form.convert(payload if remove_name is None else remove_name(payload))
        if remove_name is not None and b'type"' in payload:
            fields = parse_exactly(payload)
            kept = remove_name(fields) if type(fields) is dict else fields
            if kept is not fields:
                return form.load(text_of(kept).encode())
        return form.load(payload)

    return decode


def _may_have_type(shape: Shape) -> bool:
    return isinstance(shape, Model) and (TYPE in field_names(shape) or TYPE in shape.computed or shape.extra == "allow")


def _name_field(members: Members) -> str:
    return ESCAPED_TYPE if any(map(_may_have_type, members.shapes)) else TYPE


@functools.lru_cache(maxsize=1024)
def _opening(field: str, value: Any) -> bytes:
    """Returns the text of an object up to the end of its first field."""
    return json.dumps({field: value}, separators=(",", ":"), ensure_ascii=False)[:-1].encode()


class _Events:
    """A union of classes. The text of each member gets its name or its discriminator."""

    def __init__(self, hint: Any, library: Optional[str], options: Options) -> None:
        self._formats: Dict[Shape, Format] = {}

        def member(each: Any) -> Shape:
            if is_typed_dict(class_of(each)):
                raise TypeError("JsonCodec: a dict does not know its TypedDict; pass a TypeAdapter of the union")
            form = format_of(each, library, options)
            self._formats[unwrapped(form.shape)] = form
            return Foreign(form.shape, form.convert)

        union = event_union(hint, _annotations.shape_of(hint, member))
        members = self._members = Members(union)
        self._find, self._field = member_finder(members), _name_field(members)
        loads = self._loads = [self._formats[shape].load for shape in members.shapes]
        from_text = (
            Foreign(shape, functools.partial(_load_fields, load)) for shape, load in zip(members.shapes, loads)
        )
        self._choose = validator(Either(tuple(from_text), is_codec=True))
        if members.discriminator is None:
            names = [model.generic_name or model.cls.__name__ for model in members.models.values()]
            field, indices = self._field, {name: index for index, name in enumerate(names) if names.count(name) == 1}
        else:
            field, indices = members.discriminator
        self._by_opening = {_opening(field, value): loads[index] for value, index in indices.items()}
        self.format = Format(union, self._dump, self._load, validator(union), self._formats[members.shapes[0]].parse)

    def _dump(self, value: Any) -> bytes:
        model, name = self._find(value)
        text, field = _object(self._formats[model].dump(value), value), self._field
        if self._members.discriminator is not None:
            field = self._members.discriminator[0]
            if text.partition(b",")[0] in self._by_opening or field in self.format.parse(text):
                return text
            # An option such as `exclude_unset` has omitted the discriminator.
            name = next(stored_choice(getattr(value, each.attribute)) for each in model.fields if each.name == field)
        return _opening(field, name) + (b"}" if text == b"{}" else b"," + text[1:])

    def _load(self, text: bytes) -> Any:
        opening, _, rest = text.partition(b",")
        load = self._by_opening.get(opening)
        if self._members.discriminator is None:
            return self._choose(parse_exactly(text)) if load is None else load(b"{" + rest)
        if load is not None:
            return load(text)
        fields = self.format.parse(text)
        selected = self._members.discriminated(fields) if type(fields) is dict else None
        return self._choose(parse_exactly(text)) if selected is None else self._loads[selected](text)


def _load_fields(load: Convert, fields: Any) -> Any:
    return load(text_of(fields).encode())
