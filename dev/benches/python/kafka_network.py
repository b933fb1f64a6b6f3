"""Kafka's side of `make compare ARGS=--network`: librdkafka with default settings, on a topic of one partition.

Usage: kafka_network.py append|consume address topic records size
"""

import hashlib
import sys
import uuid
from typing import List, Optional

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from work import Clock, Received, report

#: Records per call of the consumer.
CALL = 500
TIMEOUT_SECONDS = 60


def payloads(count: int, size: int) -> List[bytes]:
    """Pseudo-random records, which cannot be compressed."""
    return [hashlib.shake_128(b"%d" % number).digest(size) for number in range(count)]


def fail(error: Optional[KafkaError], _: Message) -> None:
    raise SystemExit("Kafka has not stored a record: %s" % error)


def append(address: str, topic: str, records: List[bytes]) -> Clock:
    admin = AdminClient({"bootstrap.servers": address})
    admin.create_topics([NewTopic(topic, 1, 1)])[topic].result(TIMEOUT_SECONDS)
    producer = Producer({"bootstrap.servers": address, "on_delivery": fail, "delivery.report.only.error": True})
    producer.list_topics(topic, TIMEOUT_SECONDS)
    with Clock(len(records)) as clock:
        for record in records:
            while True:
                try:
                    producer.produce(topic, record, partition=0)
                    break
                except BufferError:
                    producer.poll(0.01)
        producer.flush()
    return clock


def consume(address: str, topic: str, records: List[bytes]) -> Clock:
    consumer = Consumer({"bootstrap.servers": address, "group.id": uuid.uuid4().hex})
    consumer.list_topics(topic, TIMEOUT_SECONDS)
    received = Received(records)
    with Clock(len(records)) as clock:
        consumer.assign([TopicPartition(topic, 0, 0)])
        while not received.is_complete:
            messages = consumer.consume(min(CALL, len(records) - received.count), TIMEOUT_SECONDS)
            received.add([message.value() for message in messages])
        consumer.commit(offsets=[TopicPartition(topic, 0, len(records))], asynchronous=False)
    _, stored = consumer.get_watermark_offsets(TopicPartition(topic, 0), TIMEOUT_SECONDS)
    consumer.close()
    if stored != len(records):
        raise SystemExit("Kafka has stored %d records instead of %d" % (stored, len(records)))
    return clock


def main() -> None:
    step, address, topic, count, size = sys.argv[1:]
    run = {"append": append, "consume": consume}[step]
    report(**{step: run(address, topic, payloads(int(count), int(size)))})


if __name__ == "__main__":
    main()
