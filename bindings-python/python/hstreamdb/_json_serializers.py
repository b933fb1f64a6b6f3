"""Warns about the serializers of a pydantic type that run only for JSON, which a codec does not write."""

import logging
from typing import Any, Dict, Iterator


def warn_of_skipped(schema: Dict[str, Any]) -> None:
    names = sorted(set(_skipped(schema)))
    if names:
        logging.getLogger("hstreamdb").warning(
            'records are stored without the pydantic serializers that have when_used="json" (%s); '
            "remove when_used if they must mask or convert the stored value",
            ", ".join(names),
        )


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
