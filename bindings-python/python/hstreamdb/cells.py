"""Converts the cells of pandas and Arrow tables to values of structured records."""

import base64
import datetime
import decimal
import enum
import fractions
import ipaddress
import pathlib
import sys
import uuid
from typing import Any, Iterable, List, Tuple

#: Types whose `str()` is their complete value.
_TEXT_TYPES: Tuple[type, ...] = (
    decimal.Decimal,
    uuid.UUID,
    datetime.timedelta,
    fractions.Fraction,
    complex,
    enum.Enum,
    pathlib.PurePath,
    ipaddress.IPv4Address,
    ipaddress.IPv6Address,
    ipaddress.IPv4Network,
    ipaddress.IPv6Network,
)


class _Unsupported(Exception):
    """A value without a JSON form. Each enclosing container prepends its part to `path`."""

    path = ""


def values_of(name: str, cells: Iterable[Any], *, nan_is_missing: bool, labels_bytes: bool = False) -> List[Any]:
    """Converts the cells of the column `name` to JSON values. With `labels_bytes`, bytes get their type label.

    Raises `TypeError`, with the field and the row, if a cell cannot be converted.
    """
    values: List[Any] = []
    try:
        for cell in cells:
            values.append(_convert(cell, nan_is_missing, labels_bytes))
    except _Unsupported as error:
        raise TypeError('field "%s%s" in row %d: %s' % (name, error.path, len(values), error)) from None
    return values


def _convert(value: Any, nan_is_missing: bool, labels_bytes: bool) -> Any:
    if value is None or isinstance(value, (int, str)):
        return value
    if isinstance(value, float):
        return None if nan_is_missing and value != value else value
    if isinstance(value, dict):
        return {name: _nested(".%s", name, member, nan_is_missing, labels_bytes) for name, member in value.items()}
    if isinstance(value, (list, tuple, set, frozenset)):
        return [_nested("[%d]", index, item, nan_is_missing, labels_bytes) for index, item in enumerate(value)]
    if isinstance(value, (bytes, bytearray, memoryview)):
        if labels_bytes:
            return {"$binary": {"base64": base64.b64encode(bytes(value)).decode(), "subType": "00"}}
        raise _Unsupported(
            "bytes cannot be stored in a structured record; encode them as text, or append them as raw records"
        )
    # A value can have one of their types only if the module is already imported.
    numpy, pandas = sys.modules.get("numpy"), sys.modules.get("pandas")
    if pandas is not None:
        if value is pandas.NA or value is pandas.NaT:
            return None
        if isinstance(value, (pandas.Period, pandas.Interval)):
            return str(value)
    if numpy is not None and isinstance(value, (numpy.ndarray, numpy.generic)):
        return _convert(_from_numpy(numpy, value), nan_is_missing, labels_bytes)
    if hasattr(value, "isoformat"):
        return value.isoformat()
    if isinstance(value, _TEXT_TYPES):
        return str(value)
    raise _Unsupported("a structured record cannot hold a %s; convert it first" % type(value).__name__)


def _nested(step: str, key: Any, value: Any, nan_is_missing: bool, labels_bytes: bool) -> Any:
    try:
        return _convert(value, nan_is_missing, labels_bytes)
    except _Unsupported as error:
        error.path = step % (key,) + error.path
        raise


def _from_numpy(numpy: Any, value: Any) -> Any:
    """Converts a NumPy array to a list, and a NumPy scalar to a Python value."""
    kind = value.dtype.kind
    if kind in "mM":
        # tolist() would turn nanosecond times into integers.
        if value.ndim > 0:
            return list(value)
        return None if value is numpy.ma.masked or numpy.isnat(value) else str(value)
    if kind == "V" or value.dtype.type in (numpy.longdouble, numpy.clongdouble):
        raise _Unsupported("a structured record cannot hold the dtype %s; convert it first" % value.dtype)
    return value.tolist()
