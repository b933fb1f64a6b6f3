"""The writers and readers. A writer returns the message of each refusal by the number of its document."""

from __future__ import annotations

import dataclasses
import os
import subprocess
import urllib.error
import urllib.request
from functools import partial
from pathlib import Path
from typing import Any, Callable, Dict, Iterable

import hstreamdb.sync
import msgspec
import pyarrow as pa
import pydantic
from hstreamdb.testing import Server

from .generated import as_erlang, as_javascript, as_json, comparable, numbers, parse, parse_export, parse_plain

HERE = Path(__file__).parent
BINARIES = HERE.parents[2] / "target/debug"
STREAM = "documents"
TIMEOUT_SECONDS = 600
Record = Dict[str, Any]


@dataclasses.dataclass
class Dataclass:
    n: int
    writer: str
    v: Any


class Pydantic(pydantic.BaseModel):
    n: int
    writer: str
    v: Any


class Msgspec(msgspec.Struct):
    n: int
    writer: str
    v: Any


@dataclasses.dataclass
class Writer:
    write: Callable[[list[Record]], dict[int, str]]
    #: Whether the writer's own type holds a record.
    holds: Callable[[Record], bool] = lambda _: True
    #: Whether it takes a label for its value, as in an export.
    reads_labels: bool = False


def fits_64_bits(record: Record) -> bool:
    return all(type(part) is int and -(2**63) <= part < 2**64 for part in numbers(record))


def fits_table(record: Record) -> bool:
    try:
        return comparable(pa.Table.from_pylist([record]).to_pylist()) == comparable([record])
    except (pa.ArrowException, OverflowError):
        return False


class Interfaces:
    def __init__(self, server: Server, client: hstreamdb.sync.SyncClient) -> None:
        self.server, self.client = server, client
        self.records_url = f"{server.http_url}v1/streams/{STREAM}/records"
        self.cli = [BINARIES / "hstream", "--service-url", server.url]
        self.writers = {
            "python": Writer(self.each(partial(client.append, STREAM))),
            "parameter": Writer(self.each(self.insert)),
            "frame": Writer(self.each(self.append_table), fits_table),
            "rest": Writer(self.each(self.post), reads_labels=True),
            "command line": Writer(self.each(self.append_line), reads_labels=True),
        }
        self.readers: dict[str, Callable[..., Iterable[Record]]] = {
            "python": lambda: (record.value() for record in self.records()),
            "sql": lambda: client.select(f"SELECT n, writer, v FROM {STREAM}").all(),
            "frame": self.read_table,
            "rest": self.get,
            "command line": lambda: map(parse_plain, self.run([*self.cli, "read", STREAM]).splitlines()),
        }
        for model in Dataclass, Pydantic, Msgspec:
            self.writers[model.__name__] = Writer(self.each(partial(self.append_model, model, model)))
            self.readers[model.__name__] = partial(self.read_model, model)
        for language, program, literal in [
            ("node", ["node", HERE / "node.mjs"], as_javascript),
            ("erlang", ["escript", HERE / "erlang.escript"], as_erlang),
            ("rust", [BINARIES / "values-rust", "documents"], as_json),
        ]:
            for way in "plain", "codec":
                self.writers[f"{language} {way}"] = Writer(partial(self.write_with, program, way, literal))
                self.readers[f"{language} {way}"] = partial(self.read_with, program, way)
        # Rust's `to_json` has labels, and its codec has `serde_json::Value` as the type.
        self.writers["rust codec"].holds = fits_64_bits
        self.readers["rust plain"] = partial(self.readers["rust plain"], parser=parse_export)
        self.readers["rust codec"] = partial(self.readers["rust codec"], parser=parse_plain)

    def each(self, append: Callable[[Record], object]) -> Callable[[list[Record]], dict[int, str]]:
        def write(records: list[Record]) -> dict[int, str]:
            refusals = {}
            for record in records:
                try:
                    append(record)
                except hstreamdb.InvalidArgumentError as error:
                    refusals[record["n"]] = str(error)
                except urllib.error.HTTPError as error:
                    refusals[record["n"]] = error.read().decode()
                except subprocess.CalledProcessError as error:
                    refusals[record["n"]] = error.stderr
            return refusals

        return write

    def run(self, command: list[Any], given: str = "") -> str:
        options: dict[str, Any] = {"capture_output": True, "encoding": "utf-8", "timeout": TIMEOUT_SECONDS}
        return subprocess.run(
            command, input=given, env={**os.environ, "HSTREAM_URL": self.server.url}, check=True, **options
        ).stdout

    def insert(self, record: Record) -> None:
        self.client.execute(f"INSERT INTO {STREAM} (n, writer, v) VALUES (:n, :writer, :v)", record)

    def append_model(self, model: Any, codec: Any, record: Record) -> None:
        self.client.append(STREAM, model(**record), codec=codec)

    def append_table(self, record: Record) -> None:
        with self.client.producer(STREAM) as producer:
            producer.append_table(pa.Table.from_pylist([record]))

    def post(self, record: Record) -> None:
        urllib.request.urlopen(self.records_url, as_json({"data": record}).encode(), TIMEOUT_SECONDS).close()

    def append_line(self, record: Record) -> None:
        self.run([*self.cli, "append", STREAM, "--format", "ndjson"], as_json(record))

    def write_with(
        self, program: list[Any], way: str, literal: Callable[[Any], str], records: list[Record]
    ) -> dict[int, str]:
        printed = self.run([*program, "write", way], "".join(literal(each) + "\n" for each in records))
        outcomes = zip(records, printed.splitlines(), strict=True)
        return {record["n"]: outcome for record, outcome in outcomes if outcome != "stored"}

    def records(self, **options: Any) -> list[Any]:
        return [record for batch in self.client.stream_reader(STREAM, until="latest", **options) for record in batch]

    def read_model(self, model: Any) -> Iterable[Record]:
        values = (record.value() for record in self.records(codec=model))
        return ({"n": value.n, "writer": value.writer, "v": value.v} for value in values)

    def read_table(self) -> Iterable[Record]:
        schema = pa.schema({"n": pa.int64(), "writer": pa.string(), "v": pa.json_()})
        table = pa.table(self.client.stream_reader(STREAM, until="latest").as_table(schema))
        return ({**row, "v": parse(row["v"] or "null")} for row in table.to_pylist())

    def get(self) -> Iterable[Record]:
        request = urllib.request.Request(self.records_url, headers={"Accept": "application/x-ndjson"})
        with urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS) as response:
            return [parse_export(line)["data"] for line in response]

    def read_with(self, program: list[Any], way: str, parser: Callable[[str], Any] = parse) -> Iterable[Record]:
        return map(parser, self.run([*program, "read", way]).splitlines())
