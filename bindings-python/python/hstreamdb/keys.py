"""Derives partition keys from table cells."""

from typing import Any

from ._native import _number_key


def key_of(column: str, value: Any) -> str:
    """Returns the partition key for a cell. Equal integers and floats give the same key.

    Raises `TypeError` for an array, whose `str()` is abbreviated, and for a set, whose order differs between processes.
    """
    if isinstance(value, (set, frozenset)) or getattr(value, "ndim", 0) > 0:
        raise TypeError('field "%s": a partition key cannot be a %s' % (column, type(value).__name__))
    return _number_key(repr(value)) if type(value) is float else str(value)
