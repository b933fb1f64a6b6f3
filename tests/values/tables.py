"""Writes and relays the vectors as Arrow tables of one row."""

import os
import sys
from uuid import UUID

import hstreamdb.sync
import pyarrow as pa
from model import cases

CASES = cases()


def column(value: object) -> pa.Array:
    return pa.array([value.bytes], pa.uuid()) if isinstance(value, UUID) else pa.array([value], type_of(value))


def type_of(value: object) -> "pa.DataType | None":
    return pa.uint64() if isinstance(value, int) and value >= 2**63 else None


def write(client: hstreamdb.sync.SyncClient) -> None:
    with client.producer("written") as producer:
        for n, (field, value) in CASES.items():
            producer.append_table(pa.table({"n": [n], "route": ["arrow"], field: column(value)}))


def relay(client: hstreamdb.sync.SyncClient) -> None:
    with client.producer("relayed") as producer:
        for n, (field, value) in CASES.items():
            select = f"SELECT n, route || ' arrow codec' AS route, {field} FROM written WHERE n = {n}"
            schema = pa.schema({"n": pa.int64(), "route": pa.string(), field: column(value).type})
            table = pa.table(client.select(select), schema=schema)
            assert table[field].to_pylist() == [value] * len(table), table
            producer.append_table(table)
            inferred = pa.table(client.select(select))[field][0].as_py()
            found = client.select(f"SELECT n FROM written WHERE route = 'arrow' AND {field} = $1", [inferred]).all()
            assert found == [{"n": n}], (inferred, found)


with hstreamdb.sync.connect(os.environ["HSTREAM_URL"]) as connected:
    {"write": write, "relay": relay}[sys.argv[1]](connected)
