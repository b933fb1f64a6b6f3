"""Appends and reads dicts, as structured records and as JSON text. Usage: structured.py URL RECORDS"""

import collections
import sys
import uuid
from typing import Any, Callable, Deque, Dict, List

import hstreamdb.sync
from orders import CALL, WARM_UP, Order, ReceivedOrders, fastest_json, orders
from work import Clock, report

#: Groups of `CALL` records whose receipts are outstanding, as in the benchmarks of the other languages.
WINDOW = 20

#: Submits a group of records and returns the receipts.
Submit = Callable[[Any, List[Order]], List[Any]]


def append(client: Any, stream: str, records: List[Order], submit: Submit) -> Clock:
    window: Deque[List[Any]] = collections.deque()
    with Clock(len(records)) as clock, client.producer(stream) as producer:
        for start in range(0, len(records), CALL):
            window.append(submit(producer, records[start : start + CALL]))
            if len(window) > WINDOW:
                for receipt in window.popleft():
                    receipt.result()
        for receipts in window:
            for receipt in receipts:
                receipt.result()
    return clock


def read(client: Any, stream: str, records: List[Order], values: Callable[[Any], List[Any]]) -> Clock:
    client.create_subscription(stream, stream, offset="earliest")
    received = ReceivedOrders(records)
    with Clock(len(records)) as clock, client.consumer(stream) as consumer:
        while not received.is_complete:
            batch = consumer.next_batch(timeout=60)
            received.add(values(batch))
            batch.ack()
    client.delete_subscription(stream, force=True)
    return clock


def measure(
    client: Any, records: List[Order], many: Submit, single: Submit, values: Callable[[Any], List[Any]]
) -> Dict[str, Clock]:
    clocks = {}
    for work, submit in ("append_single", single), ("append", many):
        stream = "bench-" + uuid.uuid4().hex
        client.create_stream(stream)
        try:
            clocks[work] = append(client, stream, records, submit)
            # Both streams are verified. The figure is that of the batched appends.
            clocks["read"] = read(client, stream, records, values)
        finally:
            client.delete_stream(stream, force=True)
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
    report(**clocks)


main(*sys.argv[1:])
