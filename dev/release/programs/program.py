"""Smoke test of an installed package: appends a record, reads it back and prints it."""

import sys

import hstreamdb.sync

url, stream = sys.argv[1:]
with hstreamdb.sync.connect(url) as client:
    client.create_stream(stream)
    with client.producer(stream) as producer:
        producer.append(b"written to " + stream.encode())
    with client.single_shard_reader(stream, until="latest") as reader:
        for batch in reader:
            for record in batch:
                print(record.value().decode())
