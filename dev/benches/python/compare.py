"""Runs the programs in turn on one server, and prints medians and ratios to the upstream client.

YARDSTICK runs the same workload on the Rust client alone, so the difference is Python's overhead.

Usage: compare.py SERVER YARDSTICK PUBLISHED OURS [records [size [singles]]]
"""

import json
import os
import re
import statistics
import subprocess
import sys
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
ROUNDS = 5


def main(server, yardstick, published, ours, count="200000", size="200", singles="500"):
    with tempfile.TemporaryDirectory(prefix="hstream-bench-") as data:
        flags = ["--bind-address", "127.0.0.1", "--port", "0", "--internal-port", "0", "--data-dir", data]
        process = subprocess.Popen(
            [server, *flags, "--log-with-color", "false"], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE
        )
        try:
            port = None
            for line in process.stderr:
                found = re.search(rb"Server is started on port (\d+)", line)
                port = found.group(1).decode() if found else port
                if b"Cluster is ready!" in line:
                    break
            ways = {
                "published": [published, os.path.join(HERE, "published_api.py"), port, count, size, singles],
                "ours, the same program": [ours, os.path.join(HERE, "published_api.py"), port, count, size, singles],
                "ours, new API": [ours, os.path.join(HERE, "new_api.py"), port, count, size, singles],
                "the core, in Rust": [yardstick, "hstream://127.0.0.1:" + port, count, size],
            }
            runs = {way: [] for way in ways}
            for _ in range(ROUNDS):
                for way, command in ways.items():
                    runs[way].append(json.loads(subprocess.check_output(command)))
        finally:
            process.kill()
            process.wait()
    print("%s records of %s bytes, %s one by one, median of %d" % (count, size, singles, ROUNDS))
    for name in runs["published"][0]:
        print("%-22s %12s %10s %20s" % (name.replace("_", " "), "records/s", "", "us of CPU per record"))
        base = None
        for way, found in runs.items():
            if name in found[0]:
                rate, cpu = (statistics.median(each[name][what] for each in found) for what in (0, 1))
                base = base or rate
                print("  %-20s %12d %8.1f x %20.3f" % (way, rate, rate / base, cpu))


main(*sys.argv[1:])
