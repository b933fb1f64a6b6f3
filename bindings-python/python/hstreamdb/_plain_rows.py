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


class FrameRows(List[Dict[str, Any]]):
    """Rows that `append_many` does not check a second time."""

    _has_column_check = True


def converts(producer: Any, convert: bool) -> bool:
    """Whether the call or its producer asks for a conversion. The producer may be a test's substitute."""
    return convert or (type(producer) in (Producer, SyncProducer) and producer._fit_request(False, None).converts)


def append_rows(producer: Any, rows: List[Dict[str, Any]], keys: Any, convert: bool, on_misfit: OnMisfit) -> Any:
    """Returns the result of `producer.append_many`."""
    if type(producer) not in (Producer, SyncProducer):
        # A test's substitute has no declaration.
        return producer.append_many(rows, keys)
    encoder = json.JSONEncoder(skipkeys=not converts(producer, convert), allow_nan=False)

    def fitted() -> List[Any]:
        texts = (_encode(encoder, index, row) for index, row in enumerate(rows))
        converted = producer._fit_request(convert, on_misfit).run(texts)
        return FrameRows(map(json.loads, converted) if converted else rows)

    async def append_fitted() -> Any:
        return await producer.append_many(await asyncio.get_running_loop().run_in_executor(None, fitted), keys)

    if type(producer) is Producer:
        return asyncio.ensure_future(append_fitted())
    return producer.append_many(fitted(), keys)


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
