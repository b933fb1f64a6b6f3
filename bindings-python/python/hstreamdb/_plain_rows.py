"""Appends the rows of `frames.append` and `arrow.append`, with the check against declared columns."""

import asyncio
import json
import sys
from typing import Any, Dict, List, Optional

from ._native import Producer, SyncProducer
from .errors import InvalidArgumentError

if sys.version_info >= (3, 8):
    from typing import Literal

    OnMisfit = Optional[Literal["warn", "refuse", "ignore"]]
else:
    OnMisfit = Optional[str]


def append_rows(producer: Any, rows: List[Dict[str, Any]], keys: Any, convert: bool, on_misfit: OnMisfit) -> Any:
    """Returns the result of `producer.append_many`."""
    is_asyncio, is_blocking = type(producer) is Producer, type(producer) is SyncProducer
    checks_first = convert or on_misfit is not None
    encoder = json.JSONEncoder(skipkeys=not convert, allow_nan=not checks_first)

    def fitted() -> List[Any]:
        texts = (_encode(encoder, index, row) for index, row in enumerate(rows))
        converted = producer._fit_request(convert, on_misfit).run(texts)
        return [json.loads(row) for row in converted] if convert else rows

    async def append_fitted() -> Any:
        return await producer.append_many(await asyncio.get_running_loop().run_in_executor(None, fitted), keys)

    if checks_first:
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


def _encode(encoder: json.JSONEncoder, index: int, row: Dict[str, Any]) -> str:
    """Returns a row as JSON. The error for NaN or an infinity names its column."""
    try:
        return encoder.encode(row)
    except ValueError:
        for name, value in row.items():
            try:
                encoder.encode(value)
            except ValueError as error:
                refusal = InvalidArgumentError(
                    'row %d: column "%s": a record cannot store NaN or an infinity as a number; '
                    'use append_table with nan="keep" or nan="null"' % (index, name)
                )
                refusal.message = str(refusal)
                raise refusal from error
        raise
