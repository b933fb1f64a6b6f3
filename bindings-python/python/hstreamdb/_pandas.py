"""Builds pandas frames that keep large integers. pandas makes floats of integers that share a column with a null."""

import importlib
from typing import Any, List, Optional

_MAX_EXACT = 2**53


def frame_of_rows(rows: List[Any], columns: Optional[List[str]] = None) -> Any:
    pandas = importlib.import_module("pandas")
    frame = pandas.DataFrame(rows, columns=columns)
    for name in frame.select_dtypes("float").columns:
        if frame[name].abs().max() >= _MAX_EXACT:
            values = [row.get(name) for row in rows]
            if any(isinstance(value, int) and abs(value) > _MAX_EXACT for value in values):
                frame[name] = pandas.Series(values, dtype=object)
    return frame


def frame_of_table(table: Any) -> Any:
    pandas = importlib.import_module("pandas")
    frame = table.to_pandas()
    for name, column in zip(table.column_names, table.columns):
        if name in frame.columns and _is_rounded(column):
            frame[name] = pandas.Series(column.to_pylist(), frame.index, object)
    return frame


def _is_rounded(column: Any) -> bool:
    types = importlib.import_module("pyarrow.types")
    compute = importlib.import_module("pyarrow.compute")
    if types.is_struct(column.type):
        return any(map(_is_rounded, column.flatten()))
    if types.is_list(column.type) or types.is_large_list(column.type) or types.is_fixed_size_list(column.type):
        return _is_rounded(compute.list_flatten(column))
    if not types.is_integer(column.type) or column.null_count == 0:
        return False
    return any(abs(limit or 0) > _MAX_EXACT for limit in compute.min_max(column).as_py().values())
