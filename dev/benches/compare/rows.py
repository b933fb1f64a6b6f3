"""Generates rows of car delays for the SQL benchmarks. For speed, blocks differ only in their timestamp."""

from typing import Iterator

ROWS_OF_BLOCK = 100_000
CARS = 1_000
#: Half of the rows have at least this delay.
LATE = 300
#: The first block's time in milliseconds since 1970, and the step per block. Appends are faster, so no row is late.
FIRST, STEP = 1_700_000_000_000, 2_000
WINDOW_SECONDS = 10


def blocks(rows: int, before: str = "", behind: str = "") -> Iterator[bytes]:
    """Renders a block as JSON lines, with a prefix and suffix around each object."""
    line = before + '{"line": "U%d", "car": %d, "delay": %d, "at": ' + str(FIRST) + "}" + behind + "\n"
    numbers = range(ROWS_OF_BLOCK)
    block = "".join(line % (each % 9, each % CARS, each * 7919 % (2 * LATE)) for each in numbers).encode()
    for number in range(rows // ROWS_OF_BLOCK):
        yield block.replace(str(FIRST).encode(), str(FIRST + number * STEP).encode())


def late(rows: int) -> int:
    """Returns the number of rows that pass the filter."""
    of_block = sum(each * 7919 % (2 * LATE) >= LATE for each in range(ROWS_OF_BLOCK))
    return of_block * (rows // ROWS_OF_BLOCK)


def groups(rows: int) -> int:
    """Returns the number of window results."""
    spanned = (rows // ROWS_OF_BLOCK - 1) * STEP
    return CARS * (spanned // (WINDOW_SECONDS * 1000) + 1)
