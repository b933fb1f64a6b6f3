"""Starts a test server and checks that an order survives a crash."""

import hstreamdb.sync
import hstreamdb.testing

STREAM = "example_orders"

# The server uses a free port and a temporary directory.
with hstreamdb.testing.Server() as server, hstreamdb.sync.connect(server.url) as client:
    client.create_stream(STREAM)
    with client.producer(STREAM) as producer:
        producer.append(b"2 apples", key="alice")

    server.kill()
    server.restart()

    # The client reconnects automatically.
    with client.stream_reader(STREAM, until="latest") as reader:
        payloads = [record.payload for record in reader.records()]
    assert payloads == [b"2 apples"]

print("the order survived a crash")
