"""Checks that each copy equals a state that the source has had, or says which table is wrong.

A history applies events in a random order while the bank transfers money and every copy is read. After each event,
all copies must become current and free of warnings. No statement of the bank may wait for long, and no status may look
healthy while a table or a column is missing.

Usage: histories.py postgresql|mysql node|cluster copy|snapshot [EVENT...]
"""

from __future__ import annotations

import os
import random
import sys
import threading
import time
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Callable, Sequence

import database
import mysql
import server
from bank import ACCOUNTS, ARCHIVED, HIDDEN_LOADS, LOGGED_LOAD, MAX_WAIT_SECONDS, Bank
from cluster import started_cluster
from copies import Copies, Reading
from export import EXPORTED, Export
from processes import kill_connectors
from relay import Relay
from server import Server, poll

SEED = int(os.environ.get("HSTREAM_TEST_SEED", "1"))
#: After these events, rows must be right even if the read warns.
HARMLESS = ["transfers", "kill_source", "kill_sinks", "kill_node", "crash_source", "fail_over_destination"]
#: A source for copies follows these in place, so they are harmless too, and the view must not warn.
CHEAP = ["add_column", "rename_column", "drop_column"]
MIGRATIONS = ["add_column", "rename_column", "replace_column", "convert_column"]
EVENTS = [*HARMLESS, *MIGRATIONS, "add_table", "large_row", "reset", "retention", "fail_over_source"]
EVENTS += ["repair", "restore", "migrate_export", "load_partition", "hide_partition_loads"]
#: The events that a kind of source or a topology lacks.
IMPOSSIBLE = {"mysql": ["load_partition", "hide_partition_loads"], "cluster": ["restore"]}
COPY_EVENTS = [*EVENTS, "drop_column", "deploy", "paused_deploy", "keyless_table", "generated_column"]
SETTINGS = {"copy": {"purpose": "copy"}, "snapshot": {"on_schema_change": "snapshot", "on_lost_position": "snapshot"}}


class History:
    def __init__(
        self,
        bank: Bank,
        nodes: list[Server],
        destination: database.Database,
        exports: Path,
        relay: Relay | None,
        mode: str,
        seed: int,
    ) -> None:
        self._bank, self._nodes, self._destination = bank, nodes, destination
        self._random = random.Random(seed)
        self._relay, self._cheap = relay, CHEAP if mode == "copy" else []
        route = {"port": relay.port, "sslmode": "disable"} if relay else {"port": bank.database.port}
        self._copies = Copies(bank, nodes[0], destination, {**route, **SETTINGS[mode]}, is_superuser=seed % 2 == 0)
        self._export = Export(bank, nodes[0], exports)
        self._event = "start"
        #: The state that each copy has shown in the last round of reads, and its warnings.
        self._shown: dict[str, tuple[int | None, dict[str, str]]] = {}
        self._rounds = 0
        self._workers: list[Future[None]] = []
        self.counts: Counter[str] = Counter()

    def run(self, events: Sequence[str]) -> None:
        ended = threading.Event()

        def repeat(step: Callable[[], None], pause: float) -> None:
            while not ended.wait(pause):
                step()

        with ThreadPoolExecutor(2) as pool:
            self._workers = [pool.submit(repeat, self._bank.transfer, 0.05), pool.submit(repeat, self._check, 0.02)]
            try:
                self._await_copies()
                for self._event in events:
                    started = time.monotonic()
                    if self._event in MIGRATIONS:
                        getattr(self._bank, self._event)(self._random.choice(ACCOUNTS))
                    else:
                        getattr(self, self._event)()
                    # Without a new state, the copies can look current before they have noticed the event.
                    self._bank.transfer()
                    self._await_copies()
                    self._export.await_rows(may_be_stale=bool(self._cheap))
                    with self._bank.lock:
                        self._bank.oracle.note_migrations_seen()
                    print(f"{self._event}: {time.monotonic() - started:.1f} s", flush=True)
            finally:
                ended.set()
        for worker in self._workers:
            worker.result()

    def _check(self) -> None:
        event, shown = self._event, {}
        for reading in self._copies.read(self._nodes[self._rounds % len(self._nodes)]):
            is_strict = event == self._event and event in HARMLESS + self._cheap
            if is_strict and event in self._cheap and reading.copy == "view":
                assert not reading.warnings, f"{event} has disturbed the view: {reading.warnings}"
            shown[reading.copy] = (self._state_of(reading, is_strict), reading.warnings)
            # A join across nodes warns for as long as the transfers go on.
            if len(self._nodes) > 1 and "at different moments" in reading.warnings.get("total", ""):
                del shown[reading.copy]
            self.counts["failed" if not reading.rows else "warned" if reading.warnings else "right"] += 1
        self._shown, self._rounds = shown, self._rounds + 1

    def _state_of(self, reading: Reading, is_strict: bool) -> int | None:
        # A statement cannot always read the tables of several nodes at one commit. It must warn then.
        is_strict = is_strict and reading.copy != "join"
        trusted = {name: rows for name, rows in reading.rows.items() if is_strict or name not in reading.warnings}
        with self._bank.lock:
            state = self._bank.oracle.find(trusted)
            # PostgreSQL does not log migrations. The source sees one with the table's next change, or at its next check
            # of the catalog. A copy without it has no state yet, so the history waits.
            if state is None and self._bank.oracle.find(trusted, allows_unseen_migrations=True) is not None:
                return None
        # The sink of a view has its warnings in its status, which cannot be read together with its rows.
        if state is None and (is_strict or reading.copy != "report"):
            alone = {name: self._bank.oracle.find({name: rows}) for name, rows in trusted.items()}
            unknown = {name: trusted[name] for name in trusted if alone[name] is None}
            raise AssertionError(
                f"after {self._event}, the {reading.copy} has a state that the source never had. The states of its "
                f"tables: {alone}. Warnings: {reading.warnings}. Rows: {unknown!s:.3000}"
            )
        return state

    def _await_copies(self, wrong: Sequence[str] = (), table: str | None = None) -> None:
        """Waits until all copies are current. Those in `wrong` must warn about `table`, and no others at all."""
        newest, rounds = self._bank.oracle.newest, self._rounds

        def pending() -> dict[str, object]:
            return {
                copy: (state, warnings)
                for copy, (state, warnings) in self._shown.items()
                if state is None or state < newest or list(warnings) != ([table] if copy in wrong else [])
            }

        def are_current() -> bool | None:
            for worker in self._workers:
                if worker.done():
                    worker.result()
            return (self._rounds > rounds + 1 and not pending()) or None

        try:
            poll(f"state {newest} after {self._event}", are_current)
        except TimeoutError as error:
            raise AssertionError(f"{pending()}\n{self._nodes[0].request('/v1/connectors')}") from error

    def _await_status(self, connector: str, table: str, state: str | None) -> None:
        """`None` waits until the table has left the status."""

        def is_reported() -> bool | None:
            tables = self._nodes[0].request(f"/v1/connectors/{connector}")["tables"]
            return next((one["state"] for one in tables if one["table"].endswith(table)), None) == state or None

        poll(f"{connector} to report {table} as {state}", is_reported)

    def _await_problem(self, missing: str | None) -> None:
        """Waits until every status names a missing table or column, or with `None` until all look healthy."""

        def pending() -> dict[str, str]:
            problems = self._copies.problems(self._nodes[0])
            return {place: text for place, text in problems.items() if (missing not in text if missing else text)}

        try:
            poll("the statuses", lambda: not pending() or None)
        except TimeoutError as error:
            raise AssertionError(f"{missing or 'nothing'} is missing, but the statuses report {pending()}") from error

    def _migrate(self, table: str) -> None:
        for migration in self._random.choices(MIGRATIONS, [3, 3, 1, 1], k=4):
            getattr(self._bank, migration)(table)
            self._bank.transfer()

    def drop_column(self) -> None:
        table, column = self._random.choice(ACCOUNTS), f"spare_{self._rounds}"
        self._bank.alter(table, f"ADD {column} int DEFAULT 7")
        self._await_copies()
        self._bank.alter(table, f"DROP COLUMN {column}")
        self._bank.transfer()

    def deploy(self) -> None:
        """Migrations in a row, during a long snapshot of their table."""
        assert self._relay
        with self._relay.delaying(1.5 * MAX_WAIT_SECONDS) as delayed:
            self.reset("archive")
            poll("the snapshot", lambda: delayed.is_set() or None)
            self._migrate("archive")

    def paused_deploy(self) -> None:
        """The source reads changes whose columns the database no longer has."""
        self._nodes[0].execute("PAUSE CONNECTOR bank")
        self._migrate(self._random.choice(ACCOUNTS))
        self._nodes[0].execute("RESUME CONNECTOR bank")

    def keyless_table(self) -> None:
        """A selected table is reported until it gets a key. Dropping it leaves no alert."""
        table = self._bank.add_table(key="NOT NULL")
        self._await_problem(table)
        self._bank.alter(table, "ADD PRIMARY KEY (id)")
        self._await_copies()
        self._bank.drop_table(table)
        self._await_status("bank", table, None)
        self._await_copies()
        self._await_problem(None)

    def generated_column(self) -> None:
        """PostgreSQL's log lacks such a column, until it becomes an ordinary one."""
        column = self._bank.add_generated_column("documents")
        if not self._bank.is_mysql:
            self._await_problem(column)
            self._await_copies(["table documents", "mirror"], "documents")
            self._bank.alter("documents", f"ALTER {column} DROP EXPRESSION")

    def transfers(self) -> None:
        """A burst, in which a commit of the log has several transactions."""
        for _ in range(200):
            self._bank.transfer()

    def kill_source(self) -> None:
        kill_connectors([node.pid for node in self._nodes], "hstream-source", "read")

    def kill_sinks(self) -> None:
        kill_connectors([node.pid for node in self._nodes], "hstream-destination", "write")

    def kill_node(self) -> None:
        node = self._random.choice(self._nodes)
        node.kill()
        node.start()

    def crash_source(self) -> None:
        with self._bank.disconnected():
            self._bank.database.crash()
            self._bank.database.start()

    def fail_over_source(self) -> None:
        """The new server lacks transactions that the copies have."""
        with self._bank.disconnected():
            self._bank.database.copy()
        self._bank.transfer()
        self._await_copies()
        with self._bank.disconnected():
            self._bank.database.fail_over()
        self._copies.reports_gap = self._bank.is_mysql

    def fail_over_destination(self) -> None:
        self._destination.copy()
        # No later change repairs this row.
        self._bank.resize_document(self._random.randint(1, 999))
        self._await_copies()
        self._destination.fail_over()

    def add_table(self) -> None:
        self._bank.add_table()

    def large_row(self) -> None:
        self._bank.resize_document(1_200_000)
        self._await_copies(["table documents", "mirror"], "documents")
        for connector in ("bank", "mirror"):
            self._await_status(connector, "documents", "stale")
        self._bank.resize_document(self._random.randint(1, 999))

    def reset(self, table: str | None = None) -> None:
        stream = table or self._random.choice(["owners", *ACCOUNTS])
        self._nodes[0].request("/v1/connectors/bank/reset", {"stream": stream})

    def repair(self) -> None:
        """A reset corrects every copy of rows that the log has never had."""
        self._bank.change_behind_the_log(EXPORTED)
        self._bank.transfer()
        newest = self._bank.oracle.newest
        poll("a later transfer", lambda: (self._shown.get("view", (0,))[0] or 0) >= newest or None)
        state, warnings = self._shown[f"table {EXPORTED}"]
        assert (state or 0) < newest and not warnings, "the source has noticed the changes"
        self.reset(EXPORTED)

    def migrate_export(self) -> None:
        """Files cannot follow a migration in place, and a reset repairs them."""
        self._bank.add_column(EXPORTED)
        self._bank.rename_column(EXPORTED)
        self._await_copies()
        self._export.await_rows(may_be_stale=bool(self._cheap))
        self.reset(EXPORTED)
        self._export.await_rows(may_be_stale=False)

    def load_partition(self) -> None:
        """The log has all rows of this partition, so none is sent twice."""
        before = len(self._nodes[0].records("bank_entries"))
        self._bank.load_partition(LOGGED_LOAD)
        self._await_copies()
        assert len(self._nodes[0].records("bank_entries")) == before + 5

    def hide_partition_loads(self) -> None:
        for load in HIDDEN_LOADS:
            is_paused = self._random.random() < 0.5
            if is_paused:
                self._nodes[0].execute("PAUSE CONNECTOR bank")
            self._bank.load_partition(load)
            if is_paused:
                self._nodes[0].execute("RESUME CONNECTOR bank")
            self._await_copies()

    def restore(self) -> None:
        """The backup is older than a column of the mirror, which must keep its values and its index throughout."""
        (node,) = self._nodes
        node.back_up()
        column = self._bank.add_filled_column("cards")
        self._await_copies()
        self._destination.query(f"CREATE INDEX {column} ON cards (holder, {column})")
        node.restore("--pause-connectors")
        for sink in ("mirror", "report", "lake"):
            node.execute(f"RESUME CONNECTOR {sink}")
        waiting = "SELECT 1 FROM _hstream_tables WHERE table_name = 'cards' AND state <> 'in_sync'"
        has_index = f"SELECT 1 FROM pg_indexes WHERE indexname = '{column}'"
        poll(
            "the mirror to wait",
            lambda: self._destination.query(waiting) or not self._destination.query(has_index) or None,
        )
        node.execute("RESUME CONNECTOR bank")
        self._bank.transfer()
        self._await_copies()
        assert self._destination.query(has_index), "the mirror has lost an index"

    def retention(self) -> None:
        """A new table over a stream that has lost its snapshot is incomplete until the next one."""
        before, name = int(time.time() * 1000), f"late_{len(self._copies.late_tables)}"
        self._await_copies()
        self._nodes[0].request("/v1/streams/bank_owners/trim", {"before": str(before), "force": True})
        self._nodes[0].execute(f"CREATE TABLE {name} FROM bank_owners")
        self._copies.late_tables = {**self._copies.late_tables, name: "owners"}
        self._await_copies([f"table {name}"], "owners")
        self.reset("owners")


def check(kind: str, topology: str, mode: str, events: Sequence[str] = (), seed: int = SEED) -> None:
    choices = COPY_EVENTS if mode == "copy" else EVENTS
    choices = [event for event in choices if event not in IMPOSSIBLE.get(kind, []) + IMPOSSIBLE.get(topology, [])]
    events = events or random.Random(seed).sample(choices, len(choices))
    with ExitStack() as stack:
        source = stack.enter_context(mysql.started() if kind == "mysql" else database.started("fsync=off"))
        destination = stack.enter_context(database.started("fsync=off"))
        is_cluster = topology == "cluster"
        exports = stack.enter_context(TemporaryDirectory(prefix="hstream-exports-"))
        flags = ["--io-export-path", exports]
        nodes = (
            stack.enter_context(started_cluster(shared_flags=flags))
            if is_cluster
            else [stack.enter_context(server.started(*flags))]
        )
        relay = stack.enter_context(closing(Relay(source.port, ARCHIVED))) if "deploy" in events else None
        history = History(Bank(source, seed), nodes, destination, Path(exports), relay, mode, seed)
        history.run(events)
        print(f"{kind} on a {topology}, {mode}, seed {seed}, reads: {dict(history.counts)}")


if __name__ == "__main__":
    check(sys.argv[1], sys.argv[2], sys.argv[3], sys.argv[4:])
