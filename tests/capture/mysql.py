"""A MySQL server with GTIDs on a free loopback port, which can be crashed and replaced by a copy."""

from __future__ import annotations

import os
import shutil
import subprocess
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Iterator

from server import ROOT, free_port, poll

MYSQLD = Path(os.environ.get("HSTREAM_MYSQL_SERVER", ROOT / ".setup/bin/mysqld"))
SETTINGS = """user=root innodb-buffer-pool-size=32M innodb-doublewrite=0 performance-schema=0 mysqlx=0 sync-binlog=0
    innodb-redo-log-capacity=32M innodb-flush-method=nosync innodb-flush-log-at-trx-commit=2 socket=socket
    bind-address=127.0.0.1 gtid-mode=ON enforce-gtid-consistency=ON"""


class Mysql:
    """The user `root` needs no password."""

    def __init__(self, folder: Path) -> None:
        self.port = free_port()
        self._data, self._copy, self._log = folder / "data", folder / "copy", folder / "log"
        settings = [f"datadir={self._data}", f"port={self.port}", *SETTINGS.split()]
        self._command = [str(MYSQLD.resolve()), "--no-defaults", *(f"--{setting}" for setting in settings)]
        subprocess.run([*self._command, "--initialize-insecure"], check=True, capture_output=True)
        self.start()

    def start(self) -> None:
        with self._log.open("w") as log:
            self._process = subprocess.Popen(self._command, stderr=log)

        def is_ready() -> bool | None:
            if self._process.poll() is not None:
                raise RuntimeError(f"MySQL has exited:\n{self._log.read_text()}")
            return "ready for connections" in self._log.read_text() or None

        poll("MySQL to start", is_ready)

    def crash(self) -> None:
        self._process.kill()
        self._process.wait()

    def copy(self) -> None:
        """Makes a standby with its own UUID that gets no further changes. It restarts the server."""
        self.crash()
        shutil.copytree(self._data, self._copy, ignore=shutil.ignore_patterns("auto.cnf", "socket*"))
        self.start()

    def fail_over(self) -> None:
        """Replaces the server with its copy, at the same address."""
        self.crash()
        shutil.rmtree(self._data)
        self._copy.rename(self._data)
        self.start()


@contextmanager
def started() -> Iterator[Mysql]:
    with TemporaryDirectory(prefix="hstream-mysql-") as folder:
        server = Mysql(Path(folder))
        try:
            yield server
        finally:
            server.crash()
