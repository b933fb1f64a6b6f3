"""Measures the memory of the whole process."""

import gc

from server_process import ServerTestCase
from soak import cycle, own_bytes, slope


class Leaks(ServerTestCase):
    def test_open_and_close_cycles_leak_no_memory(self):

        stream = self.unique()
        with self.connect_sync() as client:
            client.create_stream(stream)
            client.create_subscription(stream, stream)
        grown = []
        # Caches and the allocator can grow in any round; a leak grows in every round.
        while len(grown) < 4 and min(grown, default=4096) >= 4096:
            samples = []
            for number in range(160):
                cycle(self.url, stream)
                if number % 20 == 19:
                    gc.collect()
                    samples.append((number, own_bytes()))
            grown.append(slope(samples))
        # A leaked client is far more than that.
        self.assertLess(min(grown), 4096, grown)
