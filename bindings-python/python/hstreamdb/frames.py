"""Conversion between batches and pandas data frames. Requires `pip install 'hstreamdb[pandas]'`."""

import logging
from typing import Any, Dict, Iterable, List, Optional, Union

import pandas as pd

from ._native import Producer, ReceivedBatch, SyncProducer
from ._plain_rows import OnMisfit, append_rows, converts
from .cells import values_of
from .columns import names_of
from .keys import key_of
from .record_id import RecordId

__all__ = ["append", "from_batches", "rows_from_batches"]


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
    return pd.DataFrame.from_records(rows)


def append(
    producer: Union[Producer, SyncProducer],
    frame: "pd.DataFrame",
    *,
    key: Optional[str] = None,
    convert: bool = False,
    on_misfit: OnMisfit = None,
) -> Any:
    """Appends each row of a frame as a structured record and returns the result of `producer.append_many`.

    Prefer `producer.append_table`, which keeps the types of the columns. Use this function for plain JSON values.
    `convert` and `on_misfit` are as for `append_table`.

    `key` names the partition key column, which stays in the record. A whole number gives the same key in an integer and
    a float column; pandas stores integers with missing values as floats. Missing values and NaN become null, numbers
    become floats, and arrays become lists. Times, decimals and UUIDs become strings. The index is omitted.

    Raises the errors of `append_many`. Before appending anything, it raises `KeyError` for an unknown column,
    `ValueError` for duplicate column names, and `TypeError` with the field and row for an unsupported value.
    """
    is_converted = converts(producer, convert)
    names = names_of(frame.columns)
    for level in frame.index.names:
        if level is not None and level not in frame.columns:
            text = 'frames.append omits the index "%s"; call reset_index() first, or use producer.append_table'
            logging.getLogger("hstreamdb").warning(text, level)
    columns = {
        name: values_of(name, _cells(frame[column]), nan_is_missing=True, labels_bytes=is_converted and column != key)
        for name, column in zip(names, frame.columns)
    }
    keys = None if key is None else [None if cell is None else key_of(key, cell) for cell in _cells(frame[key])]
    rows = [dict(zip(columns, row)) for row in zip(*columns.values())]
    return append_rows(producer, rows, keys, convert, on_misfit)


def _cells(series: Any) -> List[Any]:
    return [None if missing else cell for cell, missing in zip(series.tolist(), series.isna().tolist())]


def _each(batches: Union[ReceivedBatch, Iterable[ReceivedBatch]]) -> Iterable[ReceivedBatch]:
    return [batches] if isinstance(batches, ReceivedBatch) else batches
