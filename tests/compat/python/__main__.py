"""Runs the tests of this folder in one process, or the named ones, such as `test_errors` or `ours.test_moving`."""

import logging
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent

if __name__ == "__main__":
    sys.path.append(str(HERE.parents[2] / "bindings-python" / "tests"))
    from runner import run_tests

    # The client logs every switch of nodes and every empty flush.
    logging.disable(logging.ERROR)
    sys.exit(run_tests("published", HERE, sys.argv[1:]))
