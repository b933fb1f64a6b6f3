"""Appends and reads dicts as JSON text with confluent-kafka. Usage: kafka_structured.py ADDRESS RECORDS"""

import sys
import uuid
from typing import Any, Callable, Dict, List

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from orders import CALL, WARM_UP, Order, ReceivedOrders, fastest_json, orders
from work import Clock, report

#: Records between two commits, as in `dev/benches/compare/peers/src/kafka.rs`.
COMMIT = 10_000
#: The maximum number of records that wait for the broker.
MAX_QUEUED = 90_000

dumps, loads = fastest_json()

Send = Callable[[Any, str, List[Order]], None]


def send_many(producer: Any, topic: str, group: List[Order]) -> None:
    if producer.produce_batch(topic, [{"value": dumps(each)} for each in group]) != len(group):
        raise SystemExit("the producer rejected records")


def send_unkeyed(producer: Any, topic: str, group: List[Order]) -> None:
    for each in group:
        producer.produce(topic, dumps(each))


def send_keyed(producer: Any, topic: str, group: List[Order]) -> None:
    for each in group:
        producer.produce(topic, dumps(each), each["user"])


def append(address: str, topic: str, records: List[Order], send: Send) -> Clock:
    failures: List[Any] = []
    settings = {
        "bootstrap.servers": address,
        "acks": "all",
        "enable.idempotence": True,
        # Avoids a callback for each stored record.
        "delivery.report.only.error": True,
        "on_delivery": lambda error, _: failures.append(error),
    }
    producer = Producer(settings)
    # Connects and obtains the producer's id before the clock starts.
    send(producer, topic, records[:1])
    producer.flush(60)
    with Clock(len(records) - 1) as clock:
        for start in range(1, len(records), CALL):
            send(producer, topic, records[start : start + CALL])
            while len(producer) > MAX_QUEUED:
                producer.poll(0.001)
        unsent = producer.flush(60)
    if unsent or failures:
        raise SystemExit("%d records were not sent; failures: %s" % (unsent, failures[:1]))
    return clock


def read(address: str, topic: str, records: List[Order]) -> Clock:
    settings = {
        "bootstrap.servers": address,
        "group.id": topic,
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        # By default, the client pauses for a second whenever its queue is full.
        "fetch.queue.backoff.ms": 1,
        "fetch.wait.max.ms": 10,
    }
    consumer, received = Consumer(settings), ReceivedOrders(records)

    def take(count: int) -> None:
        messages = consumer.consume(count, 60)
        if not messages:
            raise SystemExit("only %d records came back" % received.count)
        received.add([loads(message.value()) for message in messages])

    consumer.subscribe([topic])
    # Joins the group before the clock starts.
    take(1)
    with Clock(len(records) - 1) as clock:
        committed = 0
        while not received.is_complete:
            take(min(CALL, len(records) - received.count))
            if received.count - committed >= COMMIT or received.is_complete:
                consumer.commit(asynchronous=not received.is_complete)
                committed = received.count
    consumer.close()
    return clock


def measure(address: str, records: List[Order]) -> Dict[str, Clock]:
    admin = AdminClient({"bootstrap.servers": address})
    clocks: Dict[str, List[Clock]] = {"append": [], "append_single": [], "read": []}
    for work, send in ("append", send_many), ("append", send_unkeyed), ("append_single", send_keyed):
        topic = "python-" + uuid.uuid4().hex
        admin.create_topics([NewTopic(topic, 1)])[topic].result()
        try:
            clocks[work].append(append(address, topic, records, send))
            clocks["read"].append(read(address, topic, records))
        finally:
            admin.delete_topics([topic])[topic].result()
    # Kafka's best rate counts.
    return {work: max(runs, key=lambda clock: clock.found[0]) for work, runs in clocks.items()}


def main(address: str, count: str) -> None:
    records = orders(int(count))
    measure(address, records[:WARM_UP])
    report(**measure(address, records))


main(*sys.argv[1:])
