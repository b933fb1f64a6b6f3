"""Finds the parts of a value that the reader converts, as opposed to those that the writer converts or omits."""

import datetime
import decimal
from collections import deque
from collections.abc import Mapping
from typing import Any, Callable, Dict, Iterator, NamedTuple, Tuple

from ._refusals import changed
from ._shapes import Model, generic_origin

#: Stands for a part that a record or a value lacks.
ABSENT: Any = object()
SEQUENCES = (list, tuple, deque)
_NUMBERS = (int, float, decimal.Decimal)


class Conversion(NamedTuple):
    """A part that is read back equal neither to the appended value nor to its stored form."""

    path: str
    value: Any
    stored: Any
    back: Any

    @property
    def erases_number(self) -> bool:
        """A repeated integer division ends at zero, where it stays. A negative number is more likely clamped."""
        return type(self.value) in _NUMBERS and type(self.back) in _NUMBERS and self.back == 0 and self.value >= 1


class Conversions:
    """`field_name` returns the stored name of a dict's key."""

    def __init__(self, models: Dict[type, Model], field_name: Callable[[Any], str]) -> None:
        self._models = models
        self._field_name = field_name

    def find(self, value: Any, stored: Any, back: Any, path: str = "") -> Iterator[Conversion]:
        """Raises `ValidationError` if a model is read back as an unrelated one."""
        if stored is ABSENT or back is ABSENT:
            return
        model = self._models.get(type(back))
        if model is not None and isinstance(value, generic_origin(model.cls)):
            yield from self._in_model(model, value, stored, back, path)
        elif model is not None and type(value) in self._models:
            raise changed(value, back, path)
        elif is_root_model(value) and is_root_model(back):
            yield from self.find(value.root, stored, back.root, path)
        elif isinstance(value, Mapping) and isinstance(back, Mapping) and isinstance(stored, dict):
            for key in value:
                if key in back:
                    name = self._field_name(key)
                    yield from self.find(value[key], stored.get(name, ABSENT), back[key], "%s.%s" % (path, name))
            if value.keys() != back.keys() and stored.keys() != back.keys():
                yield Conversion(path, value, stored, back)
        elif all(isinstance(each, SEQUENCES) and len(each) == len(value) for each in (value, stored, back)):
            for index, (item, stored_item, item_back) in enumerate(zip(value, stored, back)):
                yield from self.find(item, stored_item, item_back, "%s[%d]" % (path, index))
        elif not are_equal(value, back) and not are_equal(stored, back):
            yield Conversion(path, value, stored, back)

    def _in_model(self, model: Model, value: Any, stored: Any, back: Any, path: str) -> Iterator[Conversion]:
        if isinstance(stored, list):
            stored = dict(zip((field.name for field in model.fields), stored[1:] if model.tag else stored))
        for field in model.fields:
            # A serializer can store a whole model as one value.
            part = stored.get(field.name, ABSENT) if isinstance(stored, dict) else stored
            name = field.attribute
            yield from self.find(getattr(value, name, ABSENT), part, getattr(back, name, ABSENT), path + "." + name)


def is_root_model(value: Any) -> bool:
    return getattr(type(value), "__pydantic_root_model__", False)


def are_equal(value: Any, back: Any) -> bool:
    if isinstance(value, datetime.datetime) and isinstance(back, datetime.datetime) and value.tzinfo and back.tzinfo:
        # `==` is false for a time that occurs twice in its zone, and for the nanoseconds of pandas.
        return _instant(value) == _instant(back)
    try:
        return bool(value == back)
    except Exception:
        # An array of NumPy has no truth value.
        return False


def _instant(at: datetime.datetime) -> Tuple[datetime.datetime, int]:
    in_utc = datetime.datetime.combine(at.date(), at.timetz()).astimezone(datetime.timezone.utc)
    return in_utc, getattr(at, "nanosecond", 0)
