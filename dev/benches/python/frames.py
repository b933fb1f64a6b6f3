"""Appends and reads tables as Arrow streams, and row by row. Usage: frames.py URL RECORDS"""

import sys
import uuid
from typing import Any, Callable, Dict, Iterator, List, Optional

import duckdb
import hstreamdb.arrow
import hstreamdb.sync
import polars as pl
import pyarrow as pa
from orders import WARM_UP, fastest_json, orders
from work import Clock, report

#: Rows per call of the row-by-row appends, and the calls whose receipts are outstanding.
CALL, WINDOW = 10_000, 8


def groups(frame: pl.DataFrame) -> Iterator[List[Dict[str, Any]]]:
    return (part.to_dicts() for part in frame.iter_slices(CALL))


def append_rows(producer: Any, frame: pl.DataFrame, encode: Optional[Callable[[Any], bytes]] = None) -> None:
    receipts: List[Any] = []
    for rows in groups(frame):
        payloads = rows if encode is None else list(map(encode, rows))
        receipts.append(producer.submit_many(payloads, [row["user"] for row in rows]))
        if len(receipts) > WINDOW:
            receipts.pop(0).result()
    for receipt in receipts:
        receipt.result()


def frame_of(groups: Iterator[List[Any]]) -> pl.DataFrame:
    return pl.DataFrame([row for rows in groups for row in rows])


def measure(client: Any, frame: pl.DataFrame, dumps: Any, loads: Any) -> Dict[str, Clock]:
    appends: Dict[str, Callable[[Any], Any]] = {
        "append_table": lambda producer: producer.append_table(frame, key="user"),
        "append_rows": lambda producer: append_rows(producer, frame),
        "json_append_rows": lambda producer: append_rows(producer, frame, dumps),
    }
    streams = {work: "bench_" + uuid.uuid4().hex for work in appends}

    def reader(work: str = "append_table") -> Any:
        return client.stream_reader(streams[work], until="latest").open()

    def select() -> Any:
        return client.select("SELECT * FROM " + streams["append_table"])

    reads: Dict[str, Callable[[], Any]] = {
        "read_polars": lambda: pl.DataFrame(reader()),
        "read_pyarrow": lambda: pa.table(reader()),
        "read_duckdb": lambda: duckdb.from_arrow(reader()).pl(),
        "read_rows": lambda: frame_of(batch.values() for batch in reader("append_rows")),
        "read_arrow_module": lambda: hstreamdb.arrow.rows_from_batches(reader()),
        "json_read_polars": lambda: pl.DataFrame(reader("json_append_rows")),
        "json_read_rows": lambda: frame_of(list(map(loads, batch.payloads)) for batch in reader("json_append_rows")),
        "select_polars": lambda: pl.DataFrame(select()),
        "select_rows": lambda: pl.DataFrame(select().all()),
    }
    clocks = {}
    for stream in streams.values():
        client.create_stream(stream)
    try:
        for work, append in appends.items():
            with Clock(len(frame)) as clocks[work], client.producer(streams[work]) as producer:
                append(producer)
        for work, read in reads.items():
            with Clock(len(frame)) as clocks[work]:
                result = read()
            if not pl.DataFrame(result).select(frame.columns).sort("id").equals(frame):
                raise SystemExit("%s: records were lost or changed" % work)
    finally:
        for stream in streams.values():
            client.delete_stream(stream, force=True)
    return clocks


def main(url: str, count: str) -> None:
    frame = pl.DataFrame(orders(int(count)))
    dumps, loads = fastest_json()
    with hstreamdb.sync.connect(url) as client:
        measure(client, frame.head(WARM_UP), dumps, loads)
        report(**measure(client, frame, dumps, loads))


main(*sys.argv[1:])
