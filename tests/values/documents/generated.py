"""Generates JSON documents, compares them, and writes them as literals of each language.

A `float` stands for a number with at most 17 digits, and a `Decimal` for a longer one with a fraction.
"""

from __future__ import annotations

import json
import random
import re
from decimal import Decimal
from typing import Any, Iterator

MAX_DIGITS = 38
LABELS: list[dict[str, Any]] = [
    {"$numberLong": "5"},
    {"$numberDouble": "2.5"},
    {"$numberDecimal": "12.50"},
    {"$date": "2026-01-31"},
    {"$time": "13:00:00"},
    {"$timestamp": "2026-01-31T13:45:00Z"},
    {"$interval": "PT1.5S"},
    {"$binary": {"base64": "AAE=", "subType": "00"}},
]
#: These only look like labels.
OBJECTS: list[dict[str, Any]] = [
    {"$date": "2026-01-31T13:45:00Z"},
    {"$date": 1769867100000},
    {"$date": "2026-02-30"},
    {"$time": "noon"},
    {"$timestamp": "soon"},
    {"$timestamp": {"t": 1, "i": 2}},
    {"$interval": ""},
    {"$numberLong": "five"},
    {"$numberLong": 5},
    {"$numberLong": "5", "unit": "m"},
    {"$numberDouble": "many"},
    {"$numberDecimal": "1.2.3"},
    {"$binary": "AAE="},
    {"$binary": {"base64": "not Base64"}},
    {"$oid": "5d505646cf6d4fe581014ab2"},
]
TEXTS = ["", "7", "null", "2026-01-31", "$date", 'a "b" \\ c', "tab\tline\n", "\0", "é名😀"]
NAMES = ["a", "B", "", "a.b", "$ref", "$date", "__proto__", "名"]


def number(chance: random.Random) -> int | float | Decimal:
    sign = chance.choice([1, -1])
    digits = str(chance.randrange(10**17, 10 ** chance.choice([19, 19, 25, MAX_DIGITS, 45])) | 1)
    point = chance.randrange(1, len(digits))
    if chance.randrange(6) == 0:
        return Decimal(f"{sign * int(digits[:point])}.{digits[point:]}")
    boundary = 2 ** chance.choice([31, 53, 63, 64]) + chance.choice([-1, 0, 1])
    floats = [round(chance.uniform(0, 1000), 2), chance.random() * 10.0 ** chance.randrange(-300, 300)]
    return sign * chance.choice([chance.randrange(1000), boundary, int(digits), *floats])


def document(chance: random.Random, depth: int = 2) -> Any:
    kind = chance.randrange(9 if depth else 7)
    if kind == 7:
        return [document(chance, depth - 1) for _ in range(chance.randrange(4))]
    if kind == 8:
        return {name: document(chance, depth - 1) for name in chance.sample(NAMES, chance.randrange(4))}
    return number(chance) if kind < 3 else chance.choice([[None, True, False], TEXTS, LABELS, OBJECTS][kind - 3])


def parts(value: Any) -> Iterator[Any]:
    yield value
    if isinstance(value, (dict, list)):
        for part in value.values() if isinstance(value, dict) else value:
            yield from parts(part)


def has_label(value: Any) -> bool:
    return any(part in LABELS for part in parts(value))


def numbers(value: Any) -> list[int | Decimal]:
    """Returns the numbers that may have more digits than a double."""
    return [part for part in parts(value) if type(part) in (int, Decimal)]


def is_too_long(value: Any) -> bool:
    return any(len(Decimal(part).as_tuple().digits) > MAX_DIGITS for part in numbers(value))


def comparable(value: Any) -> Any:
    """Makes numbers of the same digits equal, and tells them from booleans."""
    if isinstance(value, dict):
        return {name: comparable(part) for name, part in value.items()}
    if isinstance(value, list):
        return [comparable(part) for part in value]
    return ("number", Decimal(str(value))) if type(value) in (int, float, Decimal) else value


def parse(text: str | bytes) -> Any:
    return json.loads(text, parse_float=Decimal)


def parse_export(text: str | bytes) -> Any:
    """Parses JSON in which a number may have a label."""

    def unlabelled(fields: dict[str, Any]) -> Any:
        is_number = len(fields) == 1 and next(iter(fields)).startswith("$number") and fields not in OBJECTS
        return Decimal(*fields.values()) if is_number else fields

    return json.loads(text, parse_float=Decimal, object_hook=unlabelled)


def parse_plain(text: str) -> Any:
    """Parses plain JSON, in which a number is a string if neither a double nor 64 bits hold it."""
    return parse(re.sub(r'"(-?[0-9.]{18,})"', r"\1", text))


def as_json(value: Any) -> str:
    if isinstance(value, dict):
        return "{%s}" % ",".join(f"{as_json(name)}:{as_json(part)}" for name, part in value.items())
    if isinstance(value, list):
        return "[%s]" % ",".join(map(as_json, value))
    return str(value) if isinstance(value, Decimal) else json.dumps(value)


def as_javascript(value: Any) -> str:
    if isinstance(value, dict):
        return "{%s}" % ",".join(f"[{as_json(name)}]:{as_javascript(part)}" for name, part in value.items())
    if isinstance(value, list):
        return "[%s]" % ",".join(map(as_javascript, value))
    if isinstance(value, Decimal):
        return f"new Decimal('{value}')"
    return f"{value}n" if type(value) is int and abs(value) >= 2**53 else as_json(value)


def as_erlang(value: Any) -> str:
    if isinstance(value, dict):
        return "#{%s}" % ",".join(f"{as_erlang(name)} => {as_erlang(part)}" for name, part in value.items())
    if isinstance(value, list):
        return "[%s]" % ",".join(map(as_erlang, value))
    if isinstance(value, str):
        return "<<%s>>" % ",".join(map(str, value.encode()))
    if isinstance(value, Decimal):
        return '{decimal, <<"%s">>}' % value
    if isinstance(value, float):
        return f"{value:.17e}"
    return "undefined" if value is None else as_json(value)
