"""The asyncio side of `append_table`."""

import asyncio
from typing import Any


async def append_table(append: Any, table: Any) -> Any:
    """Runs the append in the loop's executor, because reading an Arrow stream blocks."""
    try:
        return await asyncio.get_running_loop().run_in_executor(None, append.run, table)
    finally:
        append.cancel()
