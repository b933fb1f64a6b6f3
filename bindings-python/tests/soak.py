"""Repeatedly opens, appends and closes, and reports the growth of resident memory.

python bindings-python/tests/soak.py --cycles 100000
"""

import argparse
import gc
import sys

import hstreamdb.sync

#: Cycles on one stream.
PRODUCERS = 500


def own_bytes():
    """Returns the resident memory of this process, without file-backed pages, which the system can evict."""
    with open("/proc/self/status") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("RssAnon:")) * 1024


def slope(samples):
    """Returns the growth in bytes per cycle, as a least-squares fit."""
    count = len(samples)
    mean_x = sum(x for x, _ in samples) / count
    mean_y = sum(y for _, y in samples) / count
    spread = sum((x - mean_x) ** 2 for x, _ in samples)
    return sum((x - mean_x) * (y - mean_y) for x, y in samples) / spread


def cycle(url, stream):
    """Uses a client, a producer, a consumer and a reader once."""
    with hstreamdb.sync.connect(url) as client:
        with client.producer(stream, batch_max_age_ms=0, on_batch=_nothing) as producer:
            producer.append(b"x" * 100, key="k")
            producer.submit(b"y")
        with client.consumer(stream, on_event=_nothing):
            pass
        with client.single_shard_reader(stream, from_="latest"):
            pass
        client.events()


def _nothing(_):
    pass


def main():
    from server_process import Server

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cycles", type=int, default=100000)
    parser.add_argument("--limit", type=float, default=64.0, help="bytes per cycle that are allowed")
    arguments = parser.parse_args()
    server = Server()
    try:
        samples, every = [], max(1, arguments.cycles // 50)
        for number in range(arguments.cycles):
            # Every cycle is another producer, and a shard remembers a limited number of them.
            stream = "soak-%d" % (number // PRODUCERS)
            if number % PRODUCERS == 0:
                with hstreamdb.sync.connect(server.url) as client:
                    client.create_stream(stream, backlog_duration_secs=60)
                    client.create_subscription(stream, stream)
            cycle(server.url, stream)
            if number % every == every - 1:
                gc.collect()
                samples.append((number + 1, own_bytes()))
                print("%d cycles, %.2f MiB" % (number + 1, samples[-1][1] / (1 << 20)), flush=True)
        # Until then caches and the allocator's areas fill up.
        grown = slope(samples[len(samples) // 2 :])
        good = grown <= arguments.limit
        print("%.1f bytes per cycle" % grown)
        print("soak: %d passed, %d failed, 0 skipped" % (good, not good))
        return 0 if good else 1
    finally:
        server.stop()


if __name__ == "__main__":
    sys.exit(main())
