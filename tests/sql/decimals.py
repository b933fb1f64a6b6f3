"""Compares generated decimals in expressions, aggregates, keys and sorting with Python's `decimal`."""

from __future__ import annotations

import decimal
import random
from collections import Counter
from decimal import ROUND_CEILING, ROUND_DOWN, ROUND_FLOOR, ROUND_HALF_UP, Context, Decimal
from typing import Any, Callable, Iterator

from server import Row, Server

ROWS = 400
#: A DECIMAL has 38 digits, ends at most 76 places after the point, and is below 10^38.
SQL = Context(prec=38, Emin=-39, Emax=37)
EXACT = Context(prec=300)

Check = tuple[str, Any, Any]


def rounded(number: Decimal, places: int, rounding: str) -> Decimal:
    return SQL.plus(number.quantize(Decimal(1).scaleb(-places), rounding, EXACT))


def cast(number: Decimal) -> Decimal:
    return number.quantize(Decimal("1e-18"), ROUND_HALF_UP, SQL)


EXPRESSIONS: dict[str, Callable[[Decimal, Decimal], Decimal]] = {
    "a + b": SQL.add,
    "a - b": SQL.subtract,
    "a * b": SQL.multiply,
    "a / b": SQL.divide,
    "a % b": EXACT.remainder,
    "DIV(a, b)": lambda a, b: SQL.plus(EXACT.divide_int(a, b)),
    "-a": lambda a, _: SQL.minus(a),
    "GREATEST(a, b)": SQL.max,
    "FLOOR(a)": lambda a, _: rounded(a, 0, ROUND_FLOOR),
    "CEIL(a)": lambda a, _: rounded(a, 0, ROUND_CEILING),
    "ROUND(a, 30)": lambda a, _: rounded(a, 30, ROUND_HALF_UP),
    "ROUND(a, -3)": lambda a, _: rounded(a, -3, ROUND_HALF_UP),
    "TRUNC(a, 2)": lambda a, _: rounded(a, 2, ROUND_DOWN),
    "a::DECIMAL(38, 18)": lambda a, _: cast(a),
    "a::STRING::DECIMAL(38, 18)": lambda a, _: cast(a),
}


def generate(chance: random.Random) -> Decimal:
    """Favours the limits of 28 and 38 digits, ties and carries."""
    length = chance.choice([1, 3, 18, 28, 29, 37, 38, 38, chance.randint(1, 38)])
    digits = "".join(chance.choices(chance.choice(["0123456789", "0123456789", "9", "0", "05"]), k=length - 1))
    scale = chance.choice([0, 2, 18, 28, 30, 38, 76, chance.randint(0, 76)])
    return Decimal(f"{chance.choice('+-')}{chance.choice('01592')}{digits}e-{scale}")


def labelled(number: Decimal) -> Row:
    return {"$numberDecimal": f"{number:f}"}


def parsed(text: str | None) -> Decimal | None:
    return None if text is None else Decimal(text)


def is_narrow(number: Decimal) -> bool:
    whole, _, fraction = f"{number:f}".partition(".")
    return len(fraction) <= 28 and abs(int(whole + fraction)) < 2**96


def is_narrow_quotient(found: Decimal | None, exact: Decimal | None) -> bool:
    """Whether a quotient is right in 28 digits or 28 places, and has at least 16 digits."""
    if found is None or exact is None or exact.adjusted() < -13:
        return False
    return abs(EXACT.subtract(found, exact)) <= Decimal("0.5").scaleb(max(exact.adjusted() - 27, -28))


def expressions(server: Server, stream: str, pairs: list[tuple[Decimal, Decimal]]) -> Iterator[Check]:
    for text, compute in EXPRESSIONS.items():
        rows = server.read(f"SELECT n, ({text})::STRING AS result FROM {stream} ORDER BY n").rows
        for (a, b), row in zip(pairs, rows, strict=True):
            try:
                expected = compute(a, b)
            except decimal.DecimalException:
                expected = None
            found = parsed(row["result"])
            if not (text == "a / b" and is_narrow(a) and is_narrow(b) and is_narrow_quotient(found, expected)):
                yield f"{text} for {a:f} and {b:f}", expected, found


def orders_and_keys(server: Server, stream: str, values: list[Decimal]) -> Iterator[Check]:
    def column(select: str) -> list[Any]:
        return [row["result"] for row in server.read(select).rows]

    for direction, sign in (("ASC", 1), ("DESC", -1)):
        order = sorted(range(ROWS), key=lambda n: (EXACT.multiply(values[n], sign), n))
        yield f"ORDER BY {direction}", order, column(f"SELECT n AS result FROM {stream} ORDER BY a {direction}, n")
        ranked = f"SELECT n AS result, ROW_NUMBER() OVER (ORDER BY a {direction}, n) AS place FROM {stream}"
        yield f"OVER {direction}", order, column(f"{ranked} ORDER BY place")
    counts = Counter(values)
    grouped = column(f"SELECT COUNT(*) AS result FROM {stream} GROUP BY a ORDER BY a")
    yield "GROUP BY", [counts[value] for value in sorted(counts)], grouped
    yield "DISTINCT", [len(counts)], column(f"SELECT COUNT(DISTINCT a) AS result FROM {stream}")
    joined = column(f"SELECT COUNT(*) AS result FROM {stream} l JOIN {stream} r ON l.a = r.a")
    yield "JOIN", [sum(count * count for count in counts.values())], joined


def aggregates(server: Server, stream: str, values: list[Decimal]) -> Iterator[Check]:
    """Each group has four rows."""
    calls = "SUM(a)::STRING AS total, AVG(a)::STRING AS mean, MAX(a)::STRING AS top"
    for row in server.through_view(f"SELECT DIV(n, 4) AS part, {calls} FROM {stream} GROUP BY DIV(n, 4)").rows:
        group = values[row["part"] * 4 :][:4]
        with decimal.localcontext(EXACT):
            total = sum(group, Decimal(0))
        yield f"MAX of {group}", max(group), parsed(row["top"])
        # A sum is exact while it has 76 digits.
        if len(total.as_tuple().digits) < 76:
            yield f"SUM of {group}", SQL.plus(total) if total.adjusted() < 38 else None, parsed(row["total"])
            if not all(map(is_narrow, group)):
                yield f"AVG of {group}", SQL.divide(total, 4), parsed(row["mean"])


def check(server: Server, seed: int) -> str | None:
    chance, stream = random.Random(seed), f"decimals_{seed}"
    values = [generate(chance) for _ in range(ROWS // 2)]
    # The others are equal to one of these with other zeros, or close to it.
    variants: list[Callable[[Decimal], Decimal]] = [SQL.normalize, SQL.next_plus, Context(prec=28).plus]
    for value in values[:]:
        other = chance.choice(variants)(value)
        values.append(other if other.is_finite() and other.adjusted() < 38 else value)
    pairs = [(a, generate(chance)) for a in values]
    server.load(stream, [{"n": n, "a": labelled(a), "b": labelled(b)} for n, (a, b) in enumerate(pairs)])
    for checks in (
        expressions(server, stream, pairs),
        orders_and_keys(server, stream, values),
        aggregates(server, stream, values),
    ):
        for name, expected, found in checks:
            if found != expected:
                return f"{name}: expected {expected}, got {found}"
    return None
