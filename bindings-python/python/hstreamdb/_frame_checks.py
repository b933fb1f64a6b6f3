"""Finds the columns whose values pandas or polars would change in their export to Arrow."""

import datetime
import decimal
import numbers
import sys
from typing import Any, Optional, Set, Tuple


def lossy_column(table: Any) -> Optional[Tuple[str, str]]:
    """Returns the name of such a column and the reason, or `None`."""
    # A table can have one of their types only if the module is already imported.
    polars, pandas = sys.modules.get("polars"), sys.modules.get("pandas")
    polars_frame: Any = getattr(polars, "DataFrame", ())
    pandas_frame: Any = getattr(pandas, "DataFrame", ())
    if isinstance(table, polars_frame):
        for name, dtype in table.schema.items():
            if dtype == getattr(polars, "Object", None):
                return name, "polars exports only the addresses in an Object column; convert it with map_elements"
    elif isinstance(table, pandas_frame):
        levels = [table.index.get_level_values(n) for n in range(table.index.nlevels)]
        for name, column in [*table.items(), *((level.name or "index", level) for level in levels)]:
            reason = _loss(column.dropna().tolist()) if column.dtype == "object" else None
            if reason is not None:
                return str(name), reason
    return None


def _loss(cells: Any) -> Optional[str]:
    """Describes the change to Python objects, which pyarrow converts to the type of the first one."""
    kinds: Set[str] = set()
    classes = set(map(type, cells))
    if int in classes and decimal.Decimal not in classes:
        if any(type(cell) is int and not -(2**63) <= cell < 2**63 for cell in cells):
            return (
                "an integer does not fit into int64; convert the column with map(decimal.Decimal, na_action='ignore')"
            )
    for class_ in classes:
        if issubclass(class_, (datetime.datetime, datetime.time)):
            for cell in cells:
                if type(cell) is not class_:
                    continue
                if getattr(cell, "nanosecond", 0):
                    return "the times would lose their nanoseconds; convert the column with pandas.to_datetime"
                if isinstance(cell, datetime.time):
                    if cell.tzinfo is not None:
                        return "a time of day would lose its zone; convert the column to strings"
                    kinds.add("times of day")
                else:
                    kinds.add("times without a zone" if cell.tzinfo is None else "times with a zone")
        else:
            kinds.update(next(([kind] for base, kind in _KINDS if issubclass(class_, base)), []))
    if len(kinds) > 1:
        return "the column mixes %s; convert it to one type" % " and ".join(sorted(kinds))
    return None


_KINDS = (
    (bool, "booleans"),
    (datetime.timedelta, "durations"),
    (datetime.date, "dates"),
    (numbers.Number, "numbers"),
    (str, "strings"),
    (bytes, "bytes"),
)
