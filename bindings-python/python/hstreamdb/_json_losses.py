"""Finds the parts of a value that its library's JSON has replaced: secrets, NaN, and the members of unions."""

import dataclasses
import math
from collections.abc import Mapping
from typing import Any, Dict, Iterable, Tuple

from ._conversions import ABSENT, SEQUENCES
from ._libraries import is_library_model
from ._refusals import changed
from ._shapes import Model
from ._validation import ValidationError

#: What pydantic writes for a secret.
_MASKS = ("**********", b"**********")
#: Ends a cycle that passes through an excluded field.
_MAX_DEPTH = 64


def refuse_losses(models: Dict[type, Model], value: Any, back: Any, path: str = "", depth: int = 0) -> None:
    """Raises `ValidationError` for the first such part. `back` is what a reader gets, or `None` if it fails."""
    if isinstance(value, float) and not math.isfinite(value) and back is None:
        raise ValidationError("JSON has no NaN and no infinity; write None or text", path)
    if hasattr(value, "get_secret_value"):
        if _revealed(back) in _MASKS and _revealed(value) not in _MASKS:
            reason = "the secret would be stored as asterisks; exclude the field, or add a serializer that reveals it"
            raise ValidationError(reason, path)
    elif type(value) in models and type(back) in models and not isinstance(value, type(back)):
        raise changed(value, back, path)
    elif depth < _MAX_DEPTH:
        for step, part, part_back in _parts(value, back):
            refuse_losses(models, part, part_back, path + step, depth + 1)


def _revealed(value: Any) -> Any:
    revealed = value.get_secret_value() if hasattr(value, "get_secret_value") else value
    return revealed if isinstance(revealed, (str, bytes)) else None


def _parts(value: Any, back: Any) -> Iterable[Tuple[str, Any, Any]]:
    """Yields the step of each part's path, the part, and what is read back for it."""
    if isinstance(value, (*SEQUENCES, set, frozenset)):
        is_aligned = isinstance(back, (*SEQUENCES, set, frozenset)) and len(back) == len(value)
        backs = back if is_aligned else [None if back is None else ABSENT] * len(value)
        return (("[%d]" % index, *pair) for index, pair in enumerate(zip(value, backs)))
    read = {str(name): part for name, part in _fields(back).items()}
    missing = None if back is None else ABSENT
    return ((".%s" % (name,), part, read.get(str(name), missing)) for name, part in _fields(value).items())


def _fields(value: Any) -> "Mapping[Any, Any]":
    cls: Any = type(value)
    if isinstance(value, Mapping):
        return value
    if dataclasses.is_dataclass(cls):
        return {field.name: getattr(value, field.name, ABSENT) for field in dataclasses.fields(cls)}
    if hasattr(cls, "__struct_fields__"):
        return {name: getattr(value, name) for name in cls.__struct_fields__}
    return {**vars(value), **(getattr(value, "__pydantic_extra__", None) or {})} if is_library_model(cls) else {}
