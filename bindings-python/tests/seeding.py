"""The seed and the number of generated or repeated cases."""

import os

SEED = int(os.environ.get("HSTREAM_TEST_SEED") or 1)


def seeds(count: int) -> range:
    """Returns one seed for each of `count` cases."""
    return range((SEED - 1) * count, SEED * count)


def sample(few: int, many: int) -> int:
    """Returns `many` in `make test-all`, and otherwise `few`."""
    return many if os.environ.get("HSTREAM_TEST_ALL") else few
