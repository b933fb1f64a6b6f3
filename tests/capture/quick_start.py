"""Runs docs/getting-started/capture.md from the installed wheel."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory

import database
import pages
from installation import Installation
from server import ROOT, poll

PAGE = "docs/getting-started/capture.md"
EXPORTED = "SELECT country, orders, total FROM revenue"
CREATED = "SELECT (SELECT count(*) FROM pg_replication_slots), (SELECT count(*) FROM pg_publication)"
RENAME = """ALTER TABLE orders RENAME total TO amount; UPDATE orders SET customer = 2 WHERE id = 1;
    INSERT INTO orders (customer, amount) VALUES (1, 100)"""
WIDEN = "ALTER TABLE orders ALTER amount TYPE numeric(14,2); INSERT INTO orders (customer, amount) VALUES (1, 1)"


def follow(installation: Installation, postgres: database.Database) -> None:
    def typed(text: str) -> str:
        return text.replace("5432", str(postgres.port))

    def run(block: pages.Block) -> None:
        if block.file is not None:
            (installation.folder / block.file).write_text(typed(block.text))
        installation.run(typed(block.command or block.text))

    def await_rows(*rows: str) -> None:
        poll(f"the rows {rows}", lambda: postgres.query(EXPORTED, "shop") == list(rows) or None)

    # The first block installs and starts the server.
    _, *blocks, clean_up = pages.blocks(ROOT, PAGE)
    installation.start_server()
    for block in blocks:
        run(block)
    await_rows("SE|3|34.40")

    postgres.query(RENAME, "shop")
    await_rows("SE|4|134.40")
    postgres.query(WIDEN, "shop")
    await_rows("SE|5|135.40")
    poll("a healthy sink", lambda: "in_sync" in installation.run("env/bin/hstream connector describe report") or None)

    # The snapshot after the migration has a temporary slot of its own.
    poll("one slot and one publication", lambda: postgres.query(CREATED, "shop") == ["1|1"] or None)
    run(clean_up)
    assert postgres.query(CREATED, "shop") == ["0|0"]


def check() -> None:
    with TemporaryDirectory(prefix="hstream-capture-") as folder, database.started("fsync=off") as postgres:
        installation = Installation(Path(folder))
        try:
            follow(installation, postgres)
        finally:
            installation.kill_server()
