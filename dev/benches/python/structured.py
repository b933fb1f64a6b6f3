"""Appends and reads dicts and models, as structured records and as JSON text. Usage: structured.py URL RECORDS"""

import collections
import contextlib
import sys
import uuid
from typing import Any, Callable, Deque, Dict, Iterator, List

import hstreamdb.sync
from models import Library, libraries
from orders import CALL, WARM_UP, Order, ReceivedOrders, fastest_json, orders
from work import Clock, report

#: Groups of `CALL` records whose receipts are outstanding, as in the benchmarks of the other languages.
WINDOW = 20

#: Submits a group of records and returns the receipts.
Submit = Callable[[Any, List[Any]], List[Any]]
#: Decodes a batch.
Values = Callable[[Any], List[Any]]


def append(client: Any, stream: str, records: List[Any], submit: Submit, codec: Any = None) -> Clock:
    window: Deque[List[Any]] = collections.deque()
    with Clock(len(records)) as clock, client.producer(stream, codec=codec) as producer:
        for start in range(0, len(records), CALL):
            window.append(submit(producer, records[start : start + CALL]))
            if len(window) > WINDOW:
                for receipt in window.popleft():
                    receipt.result()
        for receipts in window:
            for receipt in receipts:
                receipt.result()
    return clock


def read(client: Any, stream: str, records: List[Any], values: Values, codec: Any = None) -> Clock:
    client.create_subscription(stream, stream)
    received = ReceivedOrders(records)

    def handle(batch: Any) -> None:
        received.add(values(batch))
        if received.is_complete:
            consumer.stop()

    with Clock(len(records)) as clock, client.consumer(stream, codec=codec) as consumer:
        consumer.run(handle, on_error="stop")
    if not received.is_complete:
        raise SystemExit("only %d records came back" % received.count)
    client.delete_subscription(stream, force=True)
    return clock


@contextlib.contextmanager
def new_stream(client: Any) -> Iterator[str]:
    stream = "bench-" + uuid.uuid4().hex
    client.create_stream(stream)
    try:
        yield stream
    finally:
        client.delete_stream(stream, force=True)


def measure(client: Any, records: List[Order], many: Submit, single: Submit, values: Values) -> Dict[str, Clock]:
    clocks = {}
    for work, submit in ("append_single", single), ("append", many):
        with new_stream(client) as stream:
            clocks[work] = append(client, stream, records, submit)
            # Both streams are verified. The figure is that of the batched appends.
            clocks["read"] = read(client, stream, records, values)
    return clocks


def measure_library(client: Any, records: List[Order], library: Library) -> Dict[str, Clock]:
    """Measures the library's models through the codec, and as the library's own JSON text."""
    models = [library.model(**record) for record in records]
    ways: Dict[str, Any] = {
        "codec": (library.model, lambda group: group, lambda batch: batch.values()),
        "library": (
            None,
            lambda group: list(map(library.dumps, group)),
            lambda batch: list(map(library.loads, batch.payloads)),
        ),
    }
    clocks = {}
    for way, (codec, encode, values) in ways.items():
        name = way + library.suffix

        def submit(producer: Any, group: List[Any], encode: Any = encode) -> List[Any]:
            return [producer.submit_many(encode(group))]

        with new_stream(client) as stream:
            clocks[name + "_append"] = append(client, stream, models, submit, codec)
            clocks[name + "_read"] = read(client, stream, models, values, codec)
    return clocks


def main(url: str, count: str) -> None:
    records = orders(int(count))
    dumps, loads = fastest_json()
    formats: Dict[str, Any] = {
        "": (
            lambda producer, group: [producer.submit_many(group)],
            lambda producer, group: [producer.submit(each, each["user"]) for each in group],
            lambda batch: batch.values(),
        ),
        "json_": (
            lambda producer, group: [producer.submit_many(list(map(dumps, group)))],
            lambda producer, group: [producer.submit(dumps(each), each["user"]) for each in group],
            lambda batch: list(map(loads, batch.payloads)),
        ),
    }
    clocks = {}
    with hstreamdb.sync.connect(url) as client:
        for prefix, functions in formats.items():
            measure(client, records[:WARM_UP], *functions)
            clocks.update({prefix + work: clock for work, clock in measure(client, records, *functions).items()})
        for library in libraries():
            measure_library(client, records[:WARM_UP], library)
            clocks.update(measure_library(client, records, library))
    report(**clocks)


if __name__ == "__main__":
    main(*sys.argv[1:])
