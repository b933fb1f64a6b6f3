"""Fills small stores, and follows the server's remedies. HSTREAM_SERVER_BINARY selects the server."""

from __future__ import annotations

import argparse
import os
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

import history
from node import STORES, started


def passes(store: str, seed: int, rounds: list[str]) -> bool:
    name, began = f"--stores {store} --seeds {seed} --rounds {' '.join(rounds)}", time.monotonic()
    with started(store) as node:
        try:
            history.check(node, seed, rounds)
        except Exception:
            print(f"FAILED {name}", *node.events[-30:], traceback.format_exc(), node.log[-3000:], sep="\n", flush=True)
            return False
    print(f"{name} took {time.monotonic() - began:.0f} s", *node.events, sep="\n  ", flush=True)
    return True


def main() -> int:
    first, is_all = int(os.environ.get("HSTREAM_TEST_SEED", "1")), bool(os.environ.get("HSTREAM_TEST_ALL"))
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--stores", nargs="+", choices=STORES, default=STORES)
    parser.add_argument("--seeds", nargs="+", type=int, default=range(first, first + (4 if is_all else 1)))
    parser.add_argument("--rounds", nargs="+", choices=history.ROUNDS, help="what fills the store, in this order")
    parser.add_argument("--may-mount", action="store_true", help="without it, the embedded store is skipped")
    arguments = parser.parse_args()
    cases = [
        (store, seed, rounds)
        for seed in arguments.seeds
        for rounds in ([arguments.rounds] if arguments.rounds else history.plans(seed, is_all))
        for store in arguments.stores
    ]
    possible = [case for case in cases if case[0] != "embedded" or arguments.may_mount]
    # A history mostly waits for the server's timers.
    with ThreadPoolExecutor(6) as pool:
        passed = sum(pool.map(lambda case: passes(*case), possible))
    print(f"full store: {passed} passed, {len(possible) - passed} failed, {len(cases) - len(possible)} skipped")
    return int(passed < len(possible))


if __name__ == "__main__":
    sys.exit(main())
