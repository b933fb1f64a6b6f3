"""Partition keys of values in tables."""

from typing import Any

from ._native import _number_key


def key_of(column: str, value: Any) -> str:
    """The text of a cell that a record can hold. Equal numbers have one text, whether they are integers or floats.

    Raises `TypeError` for an array, whose text is shortened, and for a set, whose text differs between processes.
    """
    if isinstance(value, (set, frozenset)) or getattr(value, "ndim", 0) > 0:
        raise TypeError('field "%s": a partition key cannot be a %s' % (column, type(value).__name__))
    return _number_key(repr(value)) if type(value) is float else str(value)
