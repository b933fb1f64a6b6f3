"""Converts batches to pandas data frames. Requires `pip install 'hstreamdb[pandas]'`."""

from typing import Any, Dict, Iterable, List, Union

import pandas as pd

from ._native import ReceivedBatch
from ._pandas import frame_of_rows
from .record_id import RecordId

__all__ = ["from_batches", "rows_from_batches"]


def from_batches(batches: Union[ReceivedBatch, Iterable[ReceivedBatch]]) -> "pd.DataFrame":
    """Returns a frame with one row per record.

    The columns are `id` (a `RecordId`), `publish_time`, `key`, `kind` and `value` (bytes, or the dict of a structured
    record).

    Raises `CodecError` if a batch cannot be decoded.
    """
    ids: List[RecordId] = []
    times: List[int] = []
    keys: List[str] = []
    kinds: List[str] = []
    values: List[Union[bytes, Dict[str, Any]]] = []
    for batch in _each(batches):
        ids.extend(batch.ids)
        times.extend(batch._publish_times_ms())
        keys.extend(batch.keys)
        kinds.extend(batch.kinds)
        values.extend(batch.values())
    return pd.DataFrame(
        {
            "id": pd.Series(ids, dtype=object),
            "publish_time": pd.to_datetime(pd.Series(times, dtype="int64"), unit="ms", utc=True),
            "key": keys,
            "kind": kinds,
            "value": pd.Series(values, dtype=object),
        }
    )


def rows_from_batches(batches: Union[ReceivedBatch, Iterable[ReceivedBatch]]) -> "pd.DataFrame":
    """Returns a frame of the structured records, with one column per field. Raw records are skipped.

    For all records of a reader, prefer `reader.to_pandas()`.

    Raises `CodecError` if a batch cannot be decoded.
    """
    rows = [value for batch in _each(batches) for value in batch.values() if isinstance(value, dict)]
    frame: pd.DataFrame = frame_of_rows(rows)
    return frame


def _each(batches: Union[ReceivedBatch, Iterable[ReceivedBatch]]) -> Iterable[ReceivedBatch]:
    return [batches] if isinstance(batches, ReceivedBatch) else batches
