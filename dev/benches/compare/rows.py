"""Rows for the comparison of SQL: delays of cars. Blocks differ in their time only, so that they are made quickly."""

from typing import Iterator

ROWS_OF_BLOCK = 100_000
CARS = 1_000
#: Rows with this delay or a longer one are half of all.
LATE = 300
#: Milliseconds since 1970 of the first block, and from one to the next. Rows are appended faster, so none is late.
FIRST, STEP = 1_700_000_000_000, 2_000
WINDOW_SECONDS = 10


def blocks(rows: int, before: str = "", behind: str = "") -> Iterator[bytes]:
    """Lines of JSON, with something around each object."""
    line = before + '{"line": "U%d", "car": %d, "delay": %d, "at": ' + str(FIRST) + "}" + behind + "\n"
    numbers = range(ROWS_OF_BLOCK)
    block = "".join(line % (each % 9, each % CARS, each * 7919 % (2 * LATE)) for each in numbers).encode()
    for number in range(rows // ROWS_OF_BLOCK):
        yield block.replace(str(FIRST).encode(), str(FIRST + number * STEP).encode())


def late(rows: int) -> int:
    """How many rows the condition lets through."""
    of_block = sum(each * 7919 % (2 * LATE) >= LATE for each in range(ROWS_OF_BLOCK))
    return of_block * (rows // ROWS_OF_BLOCK)


def groups(rows: int) -> int:
    """How many results the windows have."""
    spanned = (rows // ROWS_OF_BLOCK - 1) * STEP
    return CARS * (spanned // (WINDOW_SECONDS * 1000) + 1)
