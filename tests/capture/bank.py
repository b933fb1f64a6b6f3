"""The application in the source database: transfers between two tables, and its migrations."""

from __future__ import annotations

import itertools
import random
import threading
import time
from contextlib import contextmanager
from typing import Any, Iterator

import psycopg
import pymysql
from database import Database
from mysql import Mysql
from oracle import Oracle
from server import Row

ACCOUNTS = ("checking", "savings")
OWNERS = 12
#: No statement of the application may take longer. It leaves room for a busy machine.
MAX_WAIT_SECONDS = 10
#: The value of rows that never change, so that only a snapshot sends it.
ARCHIVED = "archived-entry"
#: The sum of the balances is constant, and `turn` tells the states apart.
TOTAL = """SELECT 1 AS id, SUM(c.balance + s.balance) AS balance, SUM(c.turn + s.turn) AS turns
    FROM checking AS c JOIN savings AS s ON c.id = s.id"""
SCHEMA = [
    "CREATE TABLE owners (id int PRIMARY KEY, email varchar(40) NOT NULL UNIQUE)",
    "CREATE TABLE cards (id int PRIMARY KEY, holder int NOT NULL, FOREIGN KEY (holder) REFERENCES owners (id))",
    "CREATE TABLE documents (id int PRIMARY KEY, turn int, body text)",
    "CREATE TABLE archive (id int PRIMARY KEY, entry varchar(20), points int, note varchar(20))",
    *(
        f"""CREATE TABLE {name} (id int PRIMARY KEY, balance int NOT NULL, turn int NOT NULL, points int,
        note varchar(20), FOREIGN KEY (id) REFERENCES owners (id))"""
        for name in ACCOUNTS
    ),
]
#: Each transaction fills the new partition `{name}` of `entries` in a way that the log does not show.
HIDDEN_LOADS = [
    """CREATE TABLE {name} (LIKE entries); SAVEPOINT loading; INSERT INTO {name} {rows}; RELEASE loading;
    ALTER TABLE entries ATTACH PARTITION {name} {bounds}""",
    """CREATE UNLOGGED TABLE {name} PARTITION OF entries {bounds}; INSERT INTO entries {rows};
    ALTER TABLE {name} SET LOGGED""",
    """CREATE TABLE {name} PARTITION OF entries {bounds}; INSERT INTO entries {rows}; TRUNCATE {name};
    INSERT INTO entries {rows} LIMIT 2""",
]
LOGGED_LOAD = """CREATE TABLE {name} PARTITION OF entries {bounds}; SAVEPOINT loading; INSERT INTO entries {rows}"""


def connect(database: Database | Mysql) -> Any:
    address = {"host": "127.0.0.1", "port": database.port, "autocommit": True}
    if isinstance(database, Database):
        return psycopg.connect(**address, user="postgres", dbname="postgres", prepare_threshold=None)
    connection = pymysql.connect(**address, user="root")
    connection.query("CREATE DATABASE IF NOT EXISTS bank")
    connection.select_db("bank")
    return connection


def run(connection: Any, sql: str) -> list[Row]:
    with connection.cursor() as cursor:
        cursor.execute(sql)
        names = [column[0] for column in cursor.description or ()]
        return [dict(zip(names, row)) for row in cursor.fetchall()] if names else []


class Bank:
    """The only writer of the database. It gives the oracle the state after each of its transactions."""

    def __init__(self, database: Database | Mysql, seed: int) -> None:
        self.database, self.oracle = database, Oracle()
        self.is_mysql = isinstance(database, Mysql)
        self.tables = ["owners", "cards", "documents", "archive", *ACCOUNTS]
        #: Its holder knows that the oracle has every committed state.
        self.lock = threading.RLock()
        self._random, self._numbers = random.Random(seed), itertools.count(OWNERS + 1)
        self._notes = dict.fromkeys(["archive", *ACCOUNTS], "note")
        self._connection = connect(database)
        for statement in SCHEMA:
            run(self._connection, statement.replace(" text", " longtext") if self.is_mysql else statement)
        ids = range(1, OWNERS + 1)
        self._commit(
            self.tables,
            *(f"INSERT INTO owners VALUES ({id}, 'owner-{id}')" for id in ids),
            *(f"INSERT INTO {name} VALUES ({id}, 1000, 0, {id}, 'note {id}')" for name in ACCOUNTS for id in ids),
            "INSERT INTO cards VALUES (1, 1)",
            *(f"INSERT INTO archive VALUES ({id}, '{ARCHIVED}', {id}, 'note {id}')" for id in ids),
            # PostgreSQL stores this value out of line, and leaves it out of later changes.
            f"INSERT INTO documents VALUES (1, 0, '{self._random.randbytes(3000).hex()}'), (2, 0, '')",
        )
        if not self.is_mysql:
            self.tables.append("entries")
            run(self._connection, "CREATE TABLE entries (id int PRIMARY KEY) PARTITION BY RANGE (id)")
            self.load_partition(LOGGED_LOAD)

    def _commit(self, tables: list[str], *statements: str, is_logged: bool = True) -> None:
        with self.lock:
            for statement in ["BEGIN", *statements, "COMMIT"]:
                started = time.monotonic()
                run(self._connection, statement)
                seconds = time.monotonic() - started
                assert seconds < MAX_WAIT_SECONDS, f"the application has waited {seconds:.0f} s for {statement:.200}"
            rows = {name: run(self._connection, f"SELECT * FROM {name}") for name in tables}
            self.oracle.record({**rows, "total": run(self._connection, TOTAL)}, is_logged)

    @contextmanager
    def disconnected(self) -> Iterator[None]:
        with self.lock:
            self._connection.close()
            yield
            self._connection = connect(self.database)
            self._commit(self.tables)

    def transfer(self) -> None:
        turn, amount = next(self._numbers), self._random.randint(-50, 50)
        one, other = (self._random.randint(1, OWNERS) for _ in ACCOUNTS)
        # A parent precedes its child and outlives it, and a unique value moves to another row.
        new_card = [
            "DELETE FROM cards WHERE id > 1",
            f"DELETE FROM owners WHERE id > {OWNERS}",
            f"INSERT INTO owners VALUES ({turn}, 'guest')",
            f"INSERT INTO cards (id, holder) VALUES ({turn}, {turn})",
        ]
        edit = [f"UPDATE documents SET turn = {turn} WHERE id = 1"]
        choices = [([], []), (["owners", "cards"], new_card), (["documents"], edit)]
        ((tables, statements),) = self._random.choices(choices, [6, 3, 1])
        self._commit(
            [*ACCOUNTS, *tables],
            f"UPDATE checking SET balance = balance - ({amount}), turn = {turn} WHERE id = {one}",
            *statements,
            f"UPDATE savings SET balance = balance + ({amount}), turn = {turn} WHERE id = {other}",
        )

    def add_column(self, table: str) -> None:
        self.alter(table, f"ADD added_{next(self._numbers)} varchar(9) NOT NULL DEFAULT 'EUR'")

    def rename_column(self, table: str) -> None:
        old, self._notes[table] = self._notes[table], f"note_{next(self._numbers)}"
        self.alter(table, f"RENAME COLUMN {old} TO {self._notes[table]}")

    def replace_column(self, table: str) -> None:
        self.alter(table, f"DROP COLUMN points, ADD points int DEFAULT {next(self._numbers)}")

    def convert_column(self, table: str) -> None:
        change = "MODIFY points bigint NOT NULL" if self.is_mysql else "ALTER points TYPE bigint USING points * 3"
        self.alter(table, change)

    def alter(self, table: str, change: str) -> None:
        self._commit([table], f"ALTER TABLE {table} {change}", is_logged=self.is_mysql)

    def load_partition(self, load: str) -> None:
        first = 10 * next(self._numbers)
        bounds = f"FOR VALUES FROM ({first}) TO ({first + 10})"
        rows = f"SELECT generate_series({first}, {first + 4})"
        statements = load.format(name=f"entries_{first}", bounds=bounds, rows=rows).split(";")
        self._commit(["entries"], *statements, is_logged=load == LOGGED_LOAD)

    def change_behind_the_log(self, table: str) -> None:
        """Updates, deletes and inserts a row, and no source can notice that."""
        number = next(self._numbers)
        changes = [
            f"UPDATE {table} SET points = {number} WHERE id = 1",
            f"DELETE FROM {table} WHERE id > 1 AND id < 4 OR id > {OWNERS}",
            f"INSERT INTO {table} (id, entry) VALUES ({number}, '{ARCHIVED}')",
        ]
        with self.lock:
            if self.is_mysql:
                run(self._connection, "SET sql_log_bin = 0")
                self._commit([table], *changes, is_logged=False)
                run(self._connection, "SET sql_log_bin = 1")
                return
            (publication,) = run(self._connection, "SELECT pubname FROM pg_publication")
            publish = f"ALTER PUBLICATION {publication['pubname']} SET (publish = '%s')"
            self._commit([table], publish % "", *changes, publish % "insert, update, delete, truncate", is_logged=False)

    def add_filled_column(self, table: str) -> str:
        name = f"email_{next(self._numbers)}"
        self.alter(table, f"ADD {name} varchar(20)")
        self._commit([table], f"UPDATE {table} SET {name} = concat('user-', id)")
        return name

    def rows(self, table: str) -> list[Row]:
        with self.lock:
            return run(self._connection, f"SELECT * FROM {table}")

    def add_generated_column(self, table: str) -> str:
        name = f"doubled_{next(self._numbers)}"
        self.alter(table, f"ADD {name} int GENERATED ALWAYS AS (id * 2) STORED")
        return name

    def drop_table(self, table: str) -> None:
        self.tables = [name for name in self.tables if name != table]
        self._commit([], f"DROP TABLE {table}")

    def add_table(self, key: str = "PRIMARY KEY") -> str:
        name = f"branch_{next(self._numbers)}"
        with self.lock:
            create = f"CREATE TABLE {name}_draft (id int {key}, city varchar(20))"
            self._commit([], create, f"INSERT INTO {name}_draft VALUES (1, 'Oslo'), (2, NULL)")
            self._commit([name], f"ALTER TABLE {name}_draft RENAME TO {name}")
            self.tables = [*self.tables, name]
        return name

    def resize_document(self, characters: int) -> None:
        self._commit(["documents"], f"UPDATE documents SET body = repeat('x', {characters}) WHERE id = 2")
