"""Appends the rows of `frames.append` and `arrow.append`, with the check against declared columns."""

import asyncio
import json
from typing import Any, Dict, List, Literal, Optional

from ._native import Producer, SyncProducer

OnMisfit = Optional[Literal["warn", "refuse", "ignore"]]


def append_rows(producer: Any, rows: List[Dict[str, Any]], keys: Any, convert: bool, on_misfit: OnMisfit) -> Any:
    """Returns the result of `producer.append_many`."""
    is_asyncio, is_blocking = type(producer) is Producer, type(producer) is SyncProducer

    def fitted() -> List[Any]:
        converted = producer._fit_request(convert, on_misfit).run(json.dumps(row, skipkeys=not convert) for row in rows)
        return [json.loads(row) for row in converted] if convert else rows

    async def append_fitted() -> Any:
        return await producer.append_many(await asyncio.get_running_loop().run_in_executor(None, fitted), keys)

    if convert or on_misfit is not None:
        return asyncio.ensure_future(append_fitted()) if is_asyncio else producer.append_many(fitted(), keys)
    # By default the check follows the append, which thus keeps its place among the caller's other appends.
    result = producer.append_many(rows, keys)
    if is_asyncio:
        check = asyncio.get_running_loop().run_in_executor(None, fitted)
        # It fails only if the client has been closed.
        check.add_done_callback(lambda done: done.cancelled() or done.exception())
    elif is_blocking:
        fitted()
    return result
