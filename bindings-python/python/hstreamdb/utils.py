"""The helpers of the upstream API that do not need protobuf."""

import hashlib
from typing import Any, Iterable, Optional, Tuple

from ._native import HRecord
from .resources import Shard

__all__ = ["encode_payload", "find_shard_id"]

#: The payload kind flags of the wire protocol.
JSON, RAW = 0, 1


def encode_payload(payload: Any) -> Tuple[bytes, int]:
    """Returns the encoded payload and its kind: 0 for a dict, 1 for bytes and str.

    An (encoded, kind) tuple is returned unchanged.
    """
    if isinstance(payload, bytes):
        return payload, RAW
    if isinstance(payload, str):
        return payload.encode("utf-8"), RAW
    if isinstance(payload, dict):
        return bytes(HRecord(payload)), JSON
    if isinstance(payload, tuple):
        encoded, kind = payload
        return encoded, kind
    raise ValueError("a payload is bytes, str or dict, not %s" % type(payload).__name__)


def find_shard_id(shards: Iterable[Shard], key: Optional[str] = None) -> int:
    """Returns the id of the shard whose hash range contains the key. Raises `KeyError` if there is none."""
    key_hash = int.from_bytes(hashlib.md5((key or "").encode("utf-8")).digest(), "big")
    for shard in shards:
        if shard.start <= key_hash <= shard.end:
            return shard.id
    raise KeyError("no shard takes the key %r: the list of shards is not complete" % (key,))
