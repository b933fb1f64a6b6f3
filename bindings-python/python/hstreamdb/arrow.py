"""Converts batches to Apache Arrow tables. Requires `pip install 'hstreamdb[arrow]'`."""

from typing import Any, Dict, Iterable, List, Optional, Union

import pyarrow as pa

from ._native import ReceivedBatch

__all__ = ["from_batches", "rows_from_batches"]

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


def _each(batches: Union[ReceivedBatch, Iterable[ReceivedBatch]]) -> Iterable[ReceivedBatch]:
    return [batches] if isinstance(batches, ReceivedBatch) else batches
