"""Warns about the serializers of a pydantic type that run only for JSON, and so not for a structured record."""

import logging
from typing import Any, Dict, Iterator

from ._shapes import Convert


def warning_of_skipped(schema: Dict[str, Any], encode: Convert) -> Convert:
    """Extends an encoder. It logs at its first call, so a reader stays silent."""
    names = sorted(set(_skipped(schema)))

    def encode_warning(value: Any) -> Any:
        nonlocal names
        skipped, names = names, []
        if skipped:
            logging.getLogger("hstreamdb").warning(
                'records are stored without the pydantic serializers that have when_used="json" (%s); '
                "if they must mask or convert the stored value, wrap the codec in hstreamdb.JsonCodec",
                ", ".join(skipped),
            )
        return encode(value)

    return encode_warning if names else encode


def _skipped(schema: Dict[str, Any]) -> Iterator[str]:
    """Omits pydantic's own serializers, such as those of URLs and paths, whose values the codec converts."""
    parts: Any = [schema]
    seen = set()
    while parts:
        part = parts.pop()
        if not isinstance(part, (dict, list, tuple)) or id(part) in seen:
            continue
        seen.add(id(part))
        parts.extend(part.values() if isinstance(part, dict) else part)
        if isinstance(part, dict) and part.get("when_used") in ("json", "json-unless-none"):
            function = part.get("function")
            if callable(function) and not str(getattr(function, "__module__", "")).startswith("pydantic"):
                yield getattr(function, "__qualname__", type(function).__name__)
