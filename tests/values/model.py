"""The record of the tests, and the Python value of each vector."""

from __future__ import annotations

import base64
import re
import sys
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Callable, Dict, Optional, Tuple
from uuid import UUID


@dataclass
class Sample:
    """A record has one of the optional fields."""

    n: int
    route: str
    a_boolean: Optional[bool] = None
    a_integer: Optional[int] = None
    a_float: Optional[float] = None
    a_decimal: Optional[Decimal] = None
    a_string: Optional[str] = None
    a_uuid: Optional[UUID] = None
    a_bytes: Optional[bytes] = None
    a_timestamp: Optional[datetime] = None
    a_wall_clock: Optional[datetime] = None
    a_date: Optional[date] = None
    a_time: Optional[time] = None
    a_interval: Optional[timedelta] = None


def interval(text: str) -> timedelta:
    parts = {unit: float(number) for number, unit in re.findall(r"([\d.]+)([HMS])", text)}
    return timedelta(hours=parts.get("H", 0), minutes=parts.get("M", 0), seconds=parts.get("S", 0))


BUILD: Dict[str, Callable[[str], Any]] = {
    "a_boolean": lambda text: text == "true",
    "a_integer": int,
    "a_float": float,
    "a_decimal": Decimal,
    "a_string": str,
    "a_uuid": UUID,
    "a_bytes": base64.b64decode,
    "a_timestamp": lambda text: datetime.fromisoformat(text.replace("Z", "+00:00")),
    "a_wall_clock": datetime.fromisoformat,
    "a_date": date.fromisoformat,
    "a_time": time.fromisoformat,
    "a_interval": interval,
}


def cases() -> Dict[int, Tuple[str, Any]]:
    """Reads the field and the value of each case from the standard input."""
    lines = (line.split("\t") for line in sys.stdin.buffer.read().decode().splitlines())
    return {int(n): (field, BUILD[field](text)) for n, field, text, _ in lines}
