"""The Python side of `append_table` and `to_pandas`."""

import asyncio
import importlib
from typing import Any

from ._pandas import frame_of_table


async def append_table(append: Any, table: Any) -> Any:
    """Runs the append in the loop's executor, because reading an Arrow stream blocks."""
    try:
        return await asyncio.get_running_loop().run_in_executor(None, append.run, table)
    finally:
        append.cancel()


def read_frame(source: Any) -> Any:
    """Reads a reader or the rows of a query into a pandas frame."""
    try:
        importlib.import_module("pandas")
        open_stream = importlib.import_module("pyarrow").RecordBatchReader.from_stream
    except (ImportError, AttributeError) as error:
        raise ImportError("to_pandas needs two packages: pip install pandas 'pyarrow>=15'") from error
    frame = frame_of_table(open_stream(source).read_all())
    # An empty Arrow stream has this column only because DuckDB needs one.
    is_placeholder = frame.empty and list(frame.columns) == ["@id"] and not getattr(source, "columns", None)
    return frame[[]] if is_placeholder else frame


async def to_pandas(source: Any) -> Any:
    """Runs `read_frame` in the loop's executor. A cancellation closes the source, which ends that read."""
    try:
        return await asyncio.get_running_loop().run_in_executor(None, read_frame, source)
    except asyncio.CancelledError:
        source.close()
        raise
