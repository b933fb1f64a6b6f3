"""Starts the server and a PostgreSQL, and compares the results of one program on both."""

from __future__ import annotations

import os
import subprocess
import unittest
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Callable, Iterator, TypeVar

import postgres
import psycopg
import server as hstream

T = TypeVar("T")

#: Stops the servers that all tests share. Each module uses its own names in them.
SHARED = ExitStack()


@dataclass
class Endpoint:
    port: int
    #: None for PostgreSQL.
    server: hstream.Server | None = None
    host: str = "127.0.0.1"
    user: str = "tester"
    database: str = "postgres"

    @property
    def url(self) -> str:
        return f"postgresql://{self.user}@{self.host}:{self.port}/{self.database}"

    @property
    def env(self) -> dict[str, str]:
        """The environment in which a client program connects here."""
        return dict(os.environ, PGHOST=self.host, PGPORT=str(self.port), PGUSER=self.user, PGDATABASE=self.database)

    def connect(self, autocommit: bool = True, **options: Any) -> psycopg.Connection[Any]:
        return psycopg.connect(self.url, autocommit=autocommit, **options)

    def execute(self, sql: str) -> list[tuple[Any, ...]]:
        """Runs statements in a new session, and returns the rows of the first."""
        with self.connect() as connection:
            cursor = connection.execute(sql)
            return cursor.fetchall() if cursor.description else []

    def run(self, *command: str, text: str = "") -> str:
        """Runs a client program with `text` as its input. Returns its output and its error messages."""
        pipes: dict[str, Any] = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "encoding": "utf-8"}
        done = subprocess.run(command, input=text, env=self.env, timeout=hstream.TIMEOUT_SECONDS, **pipes)
        assert done.returncode == 0, done.stdout
        return done.stdout

    def psql(self, script: str, *flags: str) -> str:
        return self.run(str(postgres.program("psql")), "-Xw", *flags, self.url, text=script)


@contextmanager
def started(*flags: str) -> Iterator[Endpoint]:
    """Starts a separate server."""
    port = hstream.free_port()
    with hstream.started("--postgres-port", str(port), *flags) as server:
        yield Endpoint(port, server)


@lru_cache(maxsize=None)
def ours() -> Endpoint:
    return SHARED.enter_context(started())


@lru_cache(maxsize=None)
def theirs() -> Endpoint:
    endpoint = Endpoint(hstream.free_port())
    SHARED.enter_context(postgres.serving(host=endpoint.host, port=endpoint.port))
    return endpoint


def both() -> tuple[Endpoint, Endpoint]:
    return ours(), theirs()


class Comparison(unittest.TestCase):
    maxDiff = None

    def same(self, program: Callable[[Endpoint], T]) -> T:
        """Requires equal results on both servers. In a difference, `-` marks PostgreSQL's."""
        expected, actual = program(theirs()), program(ours())
        self.assertEqual(expected, actual)
        return actual
