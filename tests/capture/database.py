"""A PostgreSQL server with logical decoding on a free loopback port, which can be crashed and replaced by a copy."""

from __future__ import annotations

import os
import pwd
import shutil
import signal
import subprocess
from contextlib import contextmanager
from tempfile import TemporaryDirectory
from typing import Any, Iterator

from postgres import program
from server import free_port, poll


class Database:
    """The superuser `postgres` needs no password. Other users do."""

    def __init__(self, folder: str, settings: list[str]) -> None:
        self.port = free_port()
        self._data = f"{folder}/data"
        # Without mmap, a killed server would leave its segments in /dev/shm.
        self._settings = ["wal_level=logical", "unix_socket_directories=", "dynamic_shared_memory_type=mmap", *settings]
        self._options: dict[str, Any] = {"cwd": folder, "stdout": subprocess.DEVNULL}
        # PostgreSQL refuses to run as root.
        if os.geteuid() == 0:
            owner = pwd.getpwnam("nobody")
            os.chown(folder, owner.pw_uid, owner.pw_gid)
            self._options.update(user=owner.pw_uid, group=owner.pw_gid)
        create = ["-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync"]
        subprocess.run([program("initdb"), "-D", self._data, *create], check=True, **self._options)
        with open(f"{self._data}/pg_hba.conf", "w") as rules:
            rules.write("host replication postgres 127.0.0.1/32 trust\n")
            rules.write("host all postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n")
        self.start()

    def start(self) -> None:
        serve = ["-h", "127.0.0.1", "-p", str(self.port), *(f"--{setting}" for setting in self._settings)]
        command = [program("postgres"), "-D", self._data, *serve]
        self._process = subprocess.Popen(command, stderr=subprocess.DEVNULL, **self._options)

        def is_ready() -> bool | None:
            if self._process.poll() is not None:
                raise RuntimeError(f"PostgreSQL exited with status {self._process.returncode}")
            return subprocess.run(self.client("pg_isready", "-q")).returncode == 0 or None

        poll("PostgreSQL to start", is_ready)

    def crash(self) -> None:
        """Ends all its processes without a checkpoint, so that the next start recovers from the log."""
        self._process.send_signal(signal.SIGQUIT)
        self._process.wait()

    def copy(self) -> None:
        """Makes a standby that gets no further changes, and has no replication slots."""
        command = self.client("pg_basebackup", "-D", f"{self._data}.copy", "--checkpoint=fast", "--no-sync")
        subprocess.run(command, check=True, **self._options)
        subprocess.run(["touch", f"{self._data}.copy/standby.signal"], check=True, **self._options)

    def fail_over(self) -> None:
        """Replaces the server with its copy, at the same address. It is read-only until its promotion."""
        self.crash()
        shutil.rmtree(self._data)
        os.rename(f"{self._data}.copy", self._data)
        self.start()
        self.query("SELECT pg_promote()")

    def client(self, name: str, *arguments: str) -> list[str]:
        """The command line of one of PostgreSQL's programs, as the superuser."""
        return [str(program(name)), "-h", "127.0.0.1", "-p", str(self.port), "-U", "postgres", *arguments]

    def query(self, sql: str, database: str = "postgres") -> list[str]:
        """Runs statements, and returns their rows with `|` between the columns."""
        command = self.client("psql", "-XqAt", "-v", "ON_ERROR_STOP=1", "-d", database)
        return subprocess.run(command, input=sql, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()


@contextmanager
def started(*settings: str) -> Iterator[Database]:
    with TemporaryDirectory(prefix="hstream-pg-") as folder:
        database = Database(folder, list(settings))
        try:
            yield database
        finally:
            database.crash()
