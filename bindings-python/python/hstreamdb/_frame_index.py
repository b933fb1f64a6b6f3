"""Decides whether the index of a pandas frame is stored. pyarrow decides by its class, which depends on its values."""

import importlib
import logging
import sys
from typing import Any, Iterator, Tuple


def check_unnamed_index(table: Any, column: str, is_declared: bool) -> Any:
    """Removes the index that pyarrow exports as `column` if the stream has declared columns, and otherwise warns."""
    pd, pa = sys.modules.get("pandas"), sys.modules.get("pyarrow")
    if pd is not None and isinstance(table, pd.DataFrame):
        if list(table.index.names) != [None] or isinstance(table.index, pd.RangeIndex):
            return table
        has_row_numbers = table.index.dtype.kind in "iu"
        table = table.reset_index(drop=True) if is_declared else table
    elif pa is not None and isinstance(table, (pa.Table, pa.RecordBatch)) and column in table.schema.names:
        described = (table.schema.pandas_metadata or {}).get("columns", [])
        if [each.get("field_name") for each in described if each.get("name") is None] != [column]:
            return table
        has_row_numbers = pa.types.is_integer(table.schema.field(column).type)
        table = table.select([name for name in table.schema.names if name != column]) if is_declared else table
    else:
        return table
    if not (is_declared and has_row_numbers):
        logging.getLogger("hstreamdb").warning(
            "the pandas index has no name, and is %s; name it with rename_axis, or call reset_index(drop=True)",
            "not stored" if is_declared else 'stored as the field "%s"' % column,
        )
    return table


def with_index(table: Any) -> Any:
    """Returns the table with a column for each named range, which pyarrow describes only in the metadata."""
    frame: Any = getattr(sys.modules.get("pandas"), "DataFrame", ())
    is_frame = isinstance(table, frame)
    if is_frame and list(table.index.names) != [None]:
        table = importlib.import_module("pyarrow").Table.from_pandas(table)
    pa = sys.modules.get("pyarrow")
    if pa is None or not isinstance(table, (pa.Table, pa.RecordBatch, pa.RecordBatchReader)):
        return table
    for name, spare_name, values in _ranges(table.schema):
        is_taken = name in table.schema.names
        # The metadata outlives a filter or a slice.
        if getattr(table, "num_rows", None) == len(values):
            table = pa.Table.from_batches([table]) if isinstance(table, pa.RecordBatch) else table
            if not is_taken or table.column(table.schema.names.index(name)).to_pylist() != list(values):
                table = table.append_column(spare_name if is_taken else name, pa.array(values, pa.int64()))
                if not is_frame:
                    logging.getLogger("hstreamdb").warning(
                        'the pandas index "%s" is restored by position, which is wrong if the Arrow data was sorted; '
                        "call reset_index() before you convert or save the frame",
                        name,
                    )
        elif not is_taken:
            logging.getLogger("hstreamdb").warning(
                'the pandas index "%s" is not stored, because the Arrow data has no column for it and may have other '
                "rows than the frame; call reset_index() before you convert or save the frame",
                name,
            )
    return table


def _ranges(schema: Any) -> Iterator[Tuple[str, str, range]]:
    """Yields the name of each range, pyarrow's name for its level, and its values. Omits the frame's row numbers."""
    levels = (schema.pandas_metadata or {}).get("index_columns", [])
    for number, level in enumerate(levels):
        if isinstance(level, dict) and level["kind"] == "range" and (level["name"] is not None or len(levels) > 1):
            spare_name = "__index_level_%d__" % number
            name = spare_name if level["name"] is None else str(level["name"])
            yield name, spare_name, range(level["start"], level["stop"], level["step"])
