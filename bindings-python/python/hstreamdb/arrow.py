"""Conversion between batches and Apache Arrow tables. Requires `pip install 'hstreamdb[arrow]'`.

Data moves to and from the core in whole batches, never one record at a time.
"""

from typing import Any, Dict, Iterable, List, Optional, Union

import pyarrow as pa

from ._frame_index import with_index
from ._native import Producer, ReceivedBatch, SyncProducer
from ._plain_rows import OnMisfit, append_rows, converts
from .cells import values_of
from .columns import names_of
from .keys import key_of

__all__ = ["append", "from_batches", "rows_from_batches"]

#: Columns of `from_batches`.
SCHEMA = pa.schema(
    [
        pa.field("shard_id", pa.uint64(), nullable=False),
        pa.field("batch_id", pa.uint64(), nullable=False),
        pa.field("batch_index", pa.uint32(), nullable=False),
        pa.field("publish_time", pa.timestamp("ms", tz="UTC"), nullable=False),
        pa.field("key", pa.string(), nullable=False),
        pa.field("kind", pa.string(), nullable=False),
        pa.field("payload", pa.binary(), nullable=False),
    ]
)


def from_batches(batches: Union[ReceivedBatch, Iterable[ReceivedBatch]]) -> "pa.Table":
    """Returns a table with one row per record: id, publish time, key, kind and payload. See `SCHEMA`.

    Raises `CodecError` if a batch cannot be decoded.
    """
    parts = []
    for batch in _each(batches):
        ids = batch.ids
        columns = [
            pa.array([id[0] for id in ids], pa.uint64()),
            pa.array([id[1] for id in ids], pa.uint64()),
            pa.array([id[2] for id in ids], pa.uint32()),
            pa.array(batch._publish_times_ms(), pa.timestamp("ms", tz="UTC")),
            pa.array(batch.keys, pa.string()),
            pa.array(batch.kinds, pa.string()),
            pa.array(batch.payloads, pa.binary()),
        ]
        parts.append(pa.RecordBatch.from_arrays(columns, schema=SCHEMA))
    return pa.Table.from_batches(parts, SCHEMA)


def rows_from_batches(
    batches: Union[ReceivedBatch, Iterable[ReceivedBatch]], schema: Optional["pa.Schema"] = None
) -> "pa.Table":
    """Returns a table of the structured records, with one column per field. Raw records are skipped.

    Without `schema`, the types are inferred from the values, and whole numbers become integers. Missing fields are
    null.

    Raises `CodecError` if a batch cannot be decoded.
    """
    rows: List[Dict[str, Any]] = []
    for batch in _each(batches):
        rows.extend(value for value in batch.values() if isinstance(value, dict))
    if schema is not None:
        return pa.Table.from_pylist(rows, schema=schema)
    names = list(dict.fromkeys(name for row in rows for name in row))
    return pa.table({name: pa.array([row.get(name) for row in rows]) for name in names})


def append(
    producer: Union[Producer, SyncProducer],
    table: Any,
    *,
    key: Optional[str] = None,
    convert: bool = False,
    on_misfit: OnMisfit = None,
) -> Any:
    """Appends each row of a table or record batch as a structured record.

    Prefer `producer.append_table`, which keeps the types of the columns. Use this function for plain JSON values.
    `convert` and `on_misfit` are as for `append_table`.

    Returns the result of `producer.append_many`. `key` names the partition key column, which stays in the record. A
    whole number gives the same key in an integer and a float column. Numbers become floats; times and decimals become
    strings.

    Raises the errors of `append_many`. Before appending anything, it raises `KeyError` for an unknown column,
    `ValueError` for duplicate column names, and `TypeError` with the field and row for an unsupported value.
    """
    table = with_index(table)
    is_converted = converts(producer, convert)
    names = names_of(table.schema.names)
    if key is not None and key not in names:
        raise KeyError(key)
    for name, column in zip(names, table.columns):
        for chunk in getattr(column, "chunks", [column]):
            _check_times(name, chunk)
    columns = [
        values_of(name, column.to_pylist(), nan_is_missing=False, labels_bytes=is_converted and name != key)
        for name, column in zip(names, table.columns)
    ]
    rows = [dict(zip(names, row)) for row in zip(*columns)]
    keys = None if key is None else [None if row[key] is None else key_of(key, row[key]) for row in rows]
    return append_rows(producer, rows, keys, convert, on_misfit)


def _each(batches: Union[ReceivedBatch, Iterable[ReceivedBatch]]) -> Iterable[ReceivedBatch]:
    return [batches] if isinstance(batches, ReceivedBatch) else batches


def _check_times(field: str, array: Any) -> None:
    """Raises `TypeError` for a time of day with nanoseconds, which `to_pylist` would cut off."""
    if "time64[ns]" not in str(array.type):
        return
    if pa.types.is_time64(array.type):
        if not array.cast(pa.time64("us"), safe=False).cast(array.type).equals(array):
            raise TypeError('field "%s": a time of day would lose its nanoseconds; cast it to a string' % field)
    elif pa.types.is_struct(array.type):
        for member, values in zip(array.type, array.flatten()):
            _check_times("%s.%s" % (field, member.name), values)
    elif hasattr(array, "values"):
        _check_times(field + "[]", array.values)
