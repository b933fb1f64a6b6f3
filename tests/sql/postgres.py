"""Runs statements on a PostgreSQL server of its own, which is the oracle for declared columns."""

from __future__ import annotations

import json
import os
import pwd
import shutil
import signal
import subprocess
from contextlib import contextmanager
from decimal import Decimal
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Iterator

from server import Row, poll

#: psql prints this after each statement, followed by whether it has failed.
END = "-- end"


class PostgresError(Exception):
    """PostgreSQL rejected a statement, or could not compute its result."""


def program(name: str) -> Path:
    """Finds a program where the test kit looks for it."""
    named = [Path(folder) for folder in [os.environ.get("HSTREAM_POSTGRES_BIN")] if folder]
    on_path = [Path(found).parent for found in [shutil.which("initdb")] if found]
    for folder in [*named, *on_path, *sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)]:
        if (folder / name).is_file():
            return folder / name
    raise RuntimeError(f"PostgreSQL's {name} is not installed: run `make setup`, or set HSTREAM_POSTGRES_BIN")


class Postgres:
    """One session in UTC, in which strings compare by code point."""

    def __init__(self, session: subprocess.Popen[str]) -> None:
        assert session.stdin and session.stdout
        self._input, self._output = session.stdin, session.stdout

    def execute(self, sql: str) -> list[str]:
        """Runs one statement, and returns the lines of its output."""
        self._input.write(f"{sql.rstrip().rstrip(';')};\n\\echo {END} :ERROR\n")
        self._input.flush()
        lines: list[str] = []
        for line in self._output:
            if line.startswith(END):
                if line.split()[-1] == "true":
                    raise PostgresError(" ".join(lines))
                return lines
            lines.append(line.rstrip("\n"))
        raise RuntimeError(f"psql has exited: {lines}")

    def read(self, select: str) -> list[Row]:
        """The rows of a SELECT as JSON. A number with a fraction is a `Decimal`. Columns need distinct names."""
        return self._rows(f"SELECT row_to_json(result) FROM ({select}) AS result")

    def change(self, statement: str) -> list[Row]:
        """Like `read`, for a statement with RETURNING."""
        return self._rows(f"WITH result AS ({statement}) SELECT row_to_json(result) FROM result")

    def _rows(self, sql: str) -> list[Row]:
        return [json.loads(line, parse_float=Decimal) for line in self.execute(sql)]

    def load(self, table: str, columns: str, rows: list[Row]) -> None:
        """Creates a table with columns such as `id BIGINT, at TIMESTAMP`."""
        self.execute(f"CREATE TABLE {table} ({columns})")
        text = json.dumps(rows, default=str).replace("'", "''")
        self.execute(f"INSERT INTO {table} SELECT * FROM json_populate_recordset(NULL::{table}, '{text}')")


@contextmanager
def serving(*settings: str, host: str = "", port: int = 5432) -> Iterator[list[str]]:
    """Starts a server, and yields psql's arguments for it. Without a host, it listens only on a Unix socket."""
    with TemporaryDirectory(prefix="hstream-pg-") as folder:
        options: dict[str, Any] = {"cwd": folder, "stdout": subprocess.DEVNULL}
        # PostgreSQL refuses to run as root.
        if os.geteuid() == 0:
            owner = pwd.getpwnam("nobody")
            os.chown(folder, owner.pw_uid, owner.pw_gid)
            options.update(user=owner.pw_uid, group=owner.pw_gid)
        data = ["-D", f"{folder}/data"]
        create = ["-U", "tester", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync"]
        subprocess.run([program("initdb"), *data, *create], check=True, **options)
        # Without mmap, a killed server would leave its segments in /dev/shm.
        settings = ("fsync=off", "timezone=UTC", "jit=off", "dynamic_shared_memory_type=mmap", *settings)
        serve = ["-h", host, "-k", folder, "-p", str(port), *(f"--{setting}" for setting in settings)]
        address = ["-h", folder, "-p", str(port), "-U", "tester", "-d", "postgres"]
        with subprocess.Popen([program("postgres"), *data, *serve], stderr=subprocess.DEVNULL, **options) as server:

            def is_ready() -> bool | None:
                if server.poll() is not None:
                    raise RuntimeError(f"PostgreSQL exited with status {server.returncode}")
                return subprocess.run([program("pg_isready"), "-q", *address]).returncode == 0 or None

            try:
                poll("PostgreSQL to start", is_ready)
                yield address
            finally:
                server.send_signal(signal.SIGQUIT)


@contextmanager
def started() -> Iterator[Postgres]:
    """Starts a server with one session."""
    pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with serving("statement_timeout=60s", "client_min_messages=error") as address:
        with subprocess.Popen([program("psql"), "-XqAt", *address], encoding="utf-8", **pipes) as session:
            yield Postgres(session)
