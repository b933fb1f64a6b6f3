"""Verifiable records and timing helpers for the Python benchmarks."""

import gc
import json
import time
import zlib

#: The record size and the limit for unacknowledged records in core-client/benches/jobs/mod.rs.
WORKERS_RECORD_BYTES, WORKERS_WINDOW = 100, 100_000


def payload(number, size):
    """A record of `size` bytes with its number and a checksum."""
    head = b"%010d:" % number
    body = (head * (size // len(head) + 1))[: size - 8]
    return body + b"%08x" % zlib.crc32(body)


class Received:
    """Compares received records with the sent ones, in order. It keeps none, which would distort the timing."""

    def __init__(self, records):
        # One buffer is much faster to compare than the scattered objects.
        self.sent, self.total = b"".join(records), len(records)
        self.count = self.offset = 0

    @property
    def is_complete(self):
        return self.count == self.total

    def add(self, payloads):
        content, count = b"".join(payloads), self.count + len(payloads)
        end = self.offset + len(content)
        # All records have the same size.
        if not self.sent.startswith(content, self.offset) or end * self.total != count * len(self.sent):
            raise SystemExit("records were lost or changed after the first %d" % self.count)
        self.count, self.offset = count, end


class Tally:
    """Checks the length and number of each record that core-client/benches/workers.rs has appended."""

    def __init__(self, count: int) -> None:
        self.seen, self.left = bytearray(count), count

    def add(self, payload: bytes) -> bool:
        """Returns whether all records have arrived."""
        number = int(payload[:10])
        if self.seen[number] or len(payload) != WORKERS_RECORD_BYTES:
            raise ValueError("record %d came twice or was changed" % number)
        self.seen[number] = 1
        self.left -= 1
        return not self.left


class Clock:
    """Measures records per second, and CPU microseconds per record in all threads of this process."""

    def __init__(self, count):
        self.count = count

    def __enter__(self):
        # Otherwise each full garbage collection would scan the prepared records.
        gc.freeze()
        self.began, self.cpu = time.perf_counter(), time.process_time()
        return self

    def __exit__(self, *_):
        rate = self.count / (time.perf_counter() - self.began)
        self.found = round(rate), round(1e6 * (time.process_time() - self.cpu) / self.count, 3)


def report(**clocks):
    print(json.dumps({name: clock.found for name, clock in clocks.items()}))
