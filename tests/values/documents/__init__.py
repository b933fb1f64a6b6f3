"""Checks with generated documents that each is read back equal by every reader, or refused with its cause."""

from __future__ import annotations

import os
import random
import re
from typing import Any, Callable

import hstreamdb.sync
from hstreamdb.testing import Server

from .generated import LABELS, OBJECTS, as_json, comparable, document, has_label, is_too_long, numbers, parse
from .interfaces import STREAM, Interfaces, Msgspec, Pydantic, Record, Writer

SEED = int(os.environ.get("HSTREAM_TEST_SEED") or 1)
GENERATED = 1000 if os.environ.get("HSTREAM_TEST_ALL") else 100


def check_writer(name: str, writer: Writer, documents: list[Any], stored: dict[tuple[str, int], Any]) -> None:
    """Checks that the writer refuses only documents that it cannot keep, and adds the others to `stored`."""
    records = [{"n": n, "writer": name, "v": v} for n, v in enumerate(documents)]
    # The vectors show what a label stands for.
    records = [each for each in records if writer.holds(each) and not (writer.reads_labels and has_label(each))]
    assert len(records) > len(documents) / 2
    refusals = writer.write(records)
    stored.update({(name, each["n"]): each["v"] for each in records if each["n"] not in refusals})
    faults = []
    for record in records:
        causes = ["type label.*JSON text"] * has_label(record) + ["38 digits"] * is_too_long(record)
        refusal = refusals.get(record["n"])
        if refusal is not None and not any(re.search(cause, refusal) for cause in causes):
            faults.append(f"{as_json(record['v'])}: {refusal}")
    assert not faults, summary(faults)


def check_reader(read: Callable[[], list[Record]], stored: dict[tuple[str, int], Any]) -> None:
    records = list(read())
    assert sorted((record["writer"], record["n"]) for record in records) == sorted(stored)
    faults = [
        f"{record['writer']} wrote {as_json(given)}, but it is read as {record['v']!r}"
        for record in records
        for given in [stored[record["writer"], record["n"]]]
        if comparable(record["v"]) != comparable(given)
    ]
    assert not faults, summary(faults)


def check_json_codec(client: hstreamdb.sync.SyncClient, model: Any, documents: list[Any]) -> None:
    """JSON text keeps labels and integers of any length. Both libraries would write a decimal as a string."""
    stream, codec = model.__name__, hstreamdb.JsonCodec(model)
    given = [v for v in documents if all(type(number) is int for number in numbers(v))]
    client.create_stream(stream)
    client.append_many(stream, [model(n=0, writer="", v=v) for v in given], codec=codec)
    records = [record for batch in client.stream_reader(stream, until="latest", codec=codec) for record in batch]
    assert comparable([parse(record.payload)["v"] for record in records]) == comparable(given)
    assert comparable([record.value().v for record in records]) == comparable(given)


def summary(faults: list[str]) -> str:
    return "\n".join([f"{len(faults)} faults with HSTREAM_TEST_SEED={SEED}:", *faults[:: len(faults) // 10 + 1]])


def run_tests(test: Callable[..., None], server: Server, client: hstreamdb.sync.SyncClient) -> None:
    chance = random.Random(SEED)
    documents = [*LABELS, *OBJECTS, *(document(chance) for _ in range(GENERATED))]
    client.create_stream(STREAM)
    interfaces = Interfaces(server, client)
    stored: dict[tuple[str, int], Any] = {}
    for name, writer in interfaces.writers.items():
        test(f"documents: {name} writes", check_writer, name, writer, documents, stored)
    for name, read in interfaces.readers.items():
        test(f"documents: {name} reads", check_reader, read, stored)
    for model in Pydantic, Msgspec:
        test(f"documents: JsonCodec of {model.__name__}", check_json_codec, client, model, documents)
