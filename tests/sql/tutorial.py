"""Follows the five steps of the upstream server's tutorial, "Perform Stream Processing by SQL"."""

from __future__ import annotations

from typing import Any, Iterator

from server import Server


def check(server: Server) -> str | None:
    for step, expected, actual in steps(server):
        if actual != expected:
            return f"step {step}: expected {expected}, got {actual}"
    return None


def steps(server: Server) -> Iterator[tuple[int, Any, Any]]:
    """Yields the number of a step, its expected result and its result."""

    def add_product(product: str, category: str) -> None:
        server.execute(f"INSERT INTO info (product, category) VALUES ('{product}', '{category}');")

    def add_visit(product: str, user: str, length: int) -> None:
        server.execute(f"INSERT INTO visit (product, user, length) VALUES ('{product}', '{user}', {length});")

    def longest_visits() -> list[tuple[str, int]]:
        return sorted((row["category"], row["max_length"]) for row in server.execute("SELECT * FROM result;"))

    server.execute("CREATE STREAM info;")
    server.execute("CREATE STREAM visit;")

    grouped = "SELECT product, MAX(length) AS max_len FROM visit GROUP BY product EMIT CHANGES;"
    with server.push("SELECT * FROM info EMIT CHANGES;") as products, server.push(grouped) as maxima:
        add_product("Tea", "Drinks")
        yield 3, {"product": "Tea", "category": "Drinks"}, next(products)
        for length in (5, 9):
            add_visit("Tea", "Ann", length)
            yield 3, {"product": "Tea", "max_len": length}, next(maxima)

    server.execute(
        "CREATE VIEW result AS SELECT info.category, MAX(visit.length) as max_length "
        "FROM info JOIN visit ON info.product = visit.product WITHIN (INTERVAL '1' HOUR) GROUP BY info.category;"
    )
    # The view includes the earlier records, which the upstream server skips.
    yield 4, [("Drinks", 9)], longest_visits()
    for product, category in (("Tea", "Drinks"), ("Juice", "Drinks"), ("Rye", "Bread"), ("Bagel", "Bread")):
        add_product(product, category)
    for visit in (("Tea", "Ann", 5), ("Tea", "Ben", 15), ("Rye", "Ben", 30)):
        add_visit(*visit)
    yield 5, [("Bread", 30), ("Drinks", 15)], longest_visits()

    add_visit("Juice", "Ann", 25)
    add_visit("Bagel", "Cleo", 45)
    yield 5, [("Bread", 45), ("Drinks", 25)], longest_visits()
