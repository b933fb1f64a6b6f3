"""Converts the forms in which writers store a scalar to its declared type."""

import datetime
import decimal
import re
import uuid
from typing import Any, Dict

from ._labelled import LabelledDateTime, LabelledText, LabelledTime
from ._shapes import Convert

_FRACTION = re.compile(r"\.(\d+)")
_DIGITS = re.compile(r"-?[0-9]+")
_SECONDS = r"(?P<seconds>-?\d+(?:\.\d+)?)"
_ISO_DURATION = re.compile(
    r"(?P<sign>-)?P(?=.)(?:(?P<weeks>-?\d+)W)?(?:(?P<days>-?\d+)D)?"
    r"(?:T(?=.)(?:(?P<hours>-?\d+)H)?(?:(?P<minutes>-?\d+)M)?(?:%sS)?)?" % _SECONDS
)
#: The text of `str(timedelta)`.
_PRINTED_DURATION = re.compile(r"(?:(?P<days>-?\d+) days?, )?(?P<hours>\d+):(?P<minutes>\d\d):%s" % _SECONDS)
#: Writers store smaller integers as numbers.
_MIN_INTEGER_AS_TEXT = 2**53


def _iso(text: str) -> str:
    """Before Python 3.11, `fromisoformat` reads neither `Z` nor fractions of any length."""
    return _FRACTION.sub(lambda match: "." + match.group(1)[:6].ljust(6, "0"), text).replace("Z", "+00:00")


def _same(value: Any) -> Any:
    return value


def _whole(number: Any) -> int:
    if number != int(number):
        raise ValueError("a fraction")
    return int(number)


def _large_integer(text: str) -> int:
    if not _DIGITS.fullmatch(text) or abs(int(text)) < _MIN_INTEGER_AS_TEXT:
        raise ValueError("not the text of a large integer")
    return int(text)


def _finite(number: Any) -> decimal.Decimal:
    value = decimal.Decimal(str(number))
    if not value.is_finite():
        raise ValueError("not finite")
    return value


def _datetime(text: str) -> datetime.datetime:
    return datetime.datetime.fromisoformat(_iso(text))


def _day(at: datetime.datetime) -> datetime.date:
    in_utc = at.astimezone(datetime.timezone.utc) if at.tzinfo else at
    if in_utc.time() != datetime.time():
        raise ValueError("not midnight")
    return in_utc.date()


def local_instant(at: datetime.datetime) -> datetime.datetime:
    """Returns a time without a zone as local time in UTC, limited to the range of `datetime`."""
    # A timestamp of pandas refuses `astimezone`.
    plain = datetime.datetime.combine(at.date(), at.time())
    try:
        return plain.astimezone(datetime.timezone.utc)
    except (ValueError, OverflowError, OSError):
        # Near the ends of the range, take the offset of a day within it.
        nearby = min(max(plain, datetime.datetime(1, 1, 4)), datetime.datetime(9999, 12, 28))
        offset = nearby.astimezone().utcoffset() or datetime.timedelta()
    try:
        return (plain - offset).replace(tzinfo=datetime.timezone.utc)
    except OverflowError:
        return (datetime.datetime.min if plain.year == 1 else datetime.datetime.max).replace(
            tzinfo=datetime.timezone.utc
        )


def _duration(text: str) -> datetime.timedelta:
    match = _ISO_DURATION.fullmatch(text) or _PRINTED_DURATION.fullmatch(text)
    if match is None:
        raise ValueError("not a duration without months")
    parts = {name: part for name, part in match.groupdict().items() if part}
    sign = -1 if parts.pop("sign", None) else 1
    whole, _, fraction = parts.pop("seconds", "0").partition(".")
    microseconds = int(whole + fraction[:6].ljust(6, "0"))
    return sign * datetime.timedelta(microseconds=microseconds, **{name: int(part) for name, part in parts.items()})


#: For each scalar type, the other types in which writers store it.
#: A conversion raises `ValueError` or `ArithmeticError`.
FORMS: Dict[type, Dict[type, Convert]] = {
    type(None): {},
    bool: {},
    str: {LabelledText: _same},
    bytes: {},
    bytearray: {bytes: bytearray},
    int: {float: _whole, decimal.Decimal: _whole},
    float: {int: float, decimal.Decimal: float},
    decimal.Decimal: {int: decimal.Decimal, float: _finite, str: _finite},
    datetime.datetime: {str: _datetime, LabelledDateTime: _same},
    datetime.date: {str: datetime.date.fromisoformat},
    datetime.time: {str: lambda text: datetime.time.fromisoformat(_iso(text)), LabelledTime: _same},
    datetime.timedelta: {},
    uuid.UUID: {str: uuid.UUID},
}

#: Further forms. A union tries them last, because they usually belong to another type.
LENIENT_FORMS: Dict[type, Dict[type, Convert]] = {
    int: {str: _large_integer},
    datetime.date: {datetime.datetime: _day, str: lambda text: _day(_datetime(text))},
    datetime.timedelta: {str: _duration},
}


def all_forms(cls: type) -> Dict[type, Convert]:
    return {**FORMS[cls], **LENIENT_FORMS.get(cls, {})}
