"""Explains why a value would not be read back equal, and what to do."""

import datetime
import decimal
import enum
import traceback
import uuid
from typing import Any, Dict, Iterator, Optional, Tuple

from ._validation import ValidationError

#: The classes that a JSON parser would have given to a validator as text.
_NATIVE = (datetime.date, datetime.time, datetime.timedelta, decimal.Decimal, bytes)


def changed(value: Any, back: Any, path: str) -> ValidationError:
    """Returns the error for a value that is read back as `back`."""
    written, read = type(value).__name__, type(back).__name__
    if type(value) is type(back):
        advice = "check the field's validators and serializers, and whether it is excluded"
        return ValidationError("the %s would be read back with another value; %s" % (written, advice), path)
    return ValidationError("the %s would be read back as %s; %s" % (written, read, _advice(value, back)), path)


def converted_twice(path: str) -> ValidationError:
    """Returns the error for a value that each validation changes."""
    reason = (
        "it would be read back with another value, because the model converts it again at every read; add a "
        "serializer that reverses the conversion, or convert it outside the model"
    )
    return ValidationError(reason, path)


def _advice(value: Any, back: Any) -> str:
    if isinstance(value, enum.Enum) and type(back) is type(value.value):
        return "declare the enum, or pass its value; with use_enum_values, a default needs validate_default=True"
    if isinstance(value, tuple) and type(back) is list:
        return "declare it as tuple[X, ...], or pass a list, also as the default"
    if isinstance(value, (uuid.UUID, datetime.datetime)) and type(back) is str:
        return "it is stored as a string, so declare it as %s without str, or pass a string" % type(value).__name__
    if isinstance(value, datetime.datetime) and type(back) is datetime.date:
        return "declare it as datetime | date, in this order, or pass a date"
    if isinstance(value, float) and isinstance(back, decimal.Decimal):
        return "pass Decimal(str(value)), also as the default"
    if isinstance(value, datetime.datetime) and isinstance(back, datetime.datetime):
        return "round it to microseconds, or give it a time zone"
    if isinstance(value, type(back)):
        return "declare the subclass, as in {0} | {1}, or make a {0} of it".format(
            type(back).__name__, type(value).__name__
        )
    return "declare its type, or convert it"


def unreadable(cause: BaseException, stored: Dict[str, Any]) -> ValueError:
    """Returns the error for a record whose decoder has raised `cause`."""
    first = cause
    while first.__cause__ is not None and isinstance(first, ValidationError):
        first = first.__cause__
    error = ValueError("the codec cannot read the record back; correct the value or its type: %s" % cause)
    if isinstance(first, (TypeError, AttributeError)):
        reason = (
            "the codec cannot read the record back: %s; a validator receives native values, such as a datetime or a "
            "Decimal, so let it pass on what is not a str" % cause
        )
        error = ValidationError(reason, _argument_path(first, stored) or "")
    error.__cause__ = cause
    return error


def _argument_path(error: BaseException, stored: Dict[str, Any]) -> Optional[str]:
    """Finds the field whose native value the application's code held when it failed."""
    paths = {id(value): path for path, value in _leaves(stored, "") if isinstance(value, _NATIVE)}
    for frame, _ in traceback.walk_tb(error.__traceback__):
        if not frame.f_globals.get("__name__", "").startswith("hstreamdb."):
            held = {paths[id(value)] for value in frame.f_locals.values() if id(value) in paths}
            if len(held) == 1:
                return held.pop()
    return None


def _leaves(value: Any, path: str) -> Iterator[Tuple[str, Any]]:
    if isinstance(value, dict):
        for name, part in value.items():
            yield from _leaves(part, "%s.%s" % (path, name))
    elif isinstance(value, list):
        for index, part in enumerate(value):
            yield from _leaves(part, "%s[%d]" % (path, index))
    else:
        yield path, value
