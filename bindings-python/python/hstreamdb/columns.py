"""Maps the column names of a table to the field names of records."""

from typing import Any, Iterable, List, Set


def names_of(columns: Iterable[Any]) -> List[str]:
    """Returns the field name for each column.

    Raises `ValueError` for duplicate names, because a record would keep only one of the columns.
    """
    names = [str(column) for column in columns]
    seen: Set[str] = set()
    for name in names:
        if name in seen:
            raise ValueError("several columns are called %r, but field names must be unique; rename them" % name)
        seen.add(name)
    return names
