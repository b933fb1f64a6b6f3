"""Tokens, TLS, the audit log and the limits of a node on the PostgreSQL port."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import unittest
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from urllib.request import urlopen

import psycopg
from harness import Endpoint, started
from psycopg import errors
from server import poll


def log_of(endpoint: Endpoint) -> str:
    assert endpoint.server
    return endpoint.server.log


def reload(endpoint: Endpoint) -> None:
    assert endpoint.server
    before = log_of(endpoint).count("were read again")
    os.kill(endpoint.server.pid, signal.SIGHUP)
    poll("the reload", lambda: log_of(endpoint).count("were read again") > before or None)


class Access(unittest.TestCase):
    def setUp(self) -> None:
        resources = ExitStack()
        self.addCleanup(resources.close)
        self.enter = resources.enter_context
        self.folder = Path(self.enter(TemporaryDirectory()))

    def refused(self, reason: str, endpoint: Endpoint, **options: Any) -> None:
        with self.assertRaisesRegex(psycopg.OperationalError, reason):
            endpoint.connect(**options)

    def set_tokens(self, *lines: str) -> str:
        (self.folder / "new").write_text("\n".join(["root", *lines]))
        (self.folder / "new").replace(self.folder / "tokens")
        return str(self.folder / "tokens")

    def certificate(self, name: str) -> tuple[str, str]:
        pem, key = str(self.folder / f"{name}.pem"), str(self.folder / f"{name}.key")
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=127.0.0.1"
        command += " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
        subprocess.run([*command.split(), "-out", pem, "-keyout", key], check=True, capture_output=True)
        return pem, key

    def test_open_sessions_follow_the_rights_of_their_token(self) -> None:
        path = self.set_tokens("first name=app read:shown", "other name=gone read:shown")
        node = self.enter(started("--token-path", path, "--reload-on-sighup"))
        self.refused("no password supplied", node)
        self.refused("password authentication failed", node, password="wrong")
        root, app, gone = (self.enter(closing(node.connect(password=word))) for word in ("root", "first", "other"))
        root.execute("CREATE STREAM shown (n INT); CREATE STREAM hidden (n INT); INSERT INTO shown VALUES (1)")
        self.assertEqual(app.execute("SELECT n FROM shown", prepare=True).fetchall(), [(1,)])
        self.assertEqual([row[0] for row in app.execute("SHOW STREAMS")], ["shown"])
        for sql in [
            "SELECT * FROM hidden",
            "SELECT * FROM missing",
            "INSERT INTO shown VALUES (2)",
            "DROP STREAM shown",
        ]:
            self.assertRaises(errors.InsufficientPrivilege, app.execute, sql)
        self.assertEqual(app.pgconn.prepare(b"", b"SELECT * FROM hidden").error_field(ord("C")), b"42501")
        line = r"audit.*app.*delete_stream.*shown.*PermissionDenied.*127\.0\.0\.1:"
        poll("the audit line", lambda: re.search(line, log_of(node)))

        app.execute("DECLARE live CURSOR WITH HOLD FOR SELECT n FROM shown EMIT CHANGES")
        self.set_tokens("first name=app read:hidden")
        reload(node)
        self.assertRaises(errors.InsufficientPrivilege, app.execute, "FETCH live")
        self.assertRaises(errors.InsufficientPrivilege, app.execute, "SELECT n FROM shown", prepare=True)
        app.execute("SELECT n FROM hidden")
        self.assertRaisesRegex(psycopg.OperationalError, "gone, was removed", gone.execute, "SELECT 1")

        self.set_tokens("second name=app read:hidden")
        reload(node)
        self.assertRaisesRegex(psycopg.OperationalError, "app, was removed", app.execute, "SELECT 1")
        node.connect(password="second").close()

    def test_tls_requires_the_client_certificate_and_reloads_its_own(self) -> None:
        (pem, key), client, stranger = map(self.certificate, ["server", "client", "stranger"])
        files = ["--tls-cert-path", pem, "--tls-key-path", key, "--tls-ca-path", client[0]]
        node = self.enter(started("--enable-tls", *files, "--postgres-allow-plaintext", "--reload-on-sighup"))
        tls = {"sslmode": "verify-full", "sslrootcert": pem}
        self.refused("requires TLS with a client certificate", node, sslmode="disable")
        self.refused("SSL|closed", node, **tls)
        self.refused("SSL|closed", node, **tls, sslcert=stranger[0], sslkey=stranger[1])
        earlier = self.enter(node.connect(**tls, sslcert=client[0], sslkey=client[1]))
        self.certificate("server")
        reload(node)
        for session in (earlier, self.enter(node.connect(**tls, sslcert=client[0], sslkey=client[1]))):
            self.assertEqual(session.execute("SELECT 1").fetchall(), [(1,)])

    def test_catalog_rows_and_prepared_statements_count_towards_the_memory_limit(self) -> None:
        with started("--memory-limit", "256MiB") as node, node.connect() as session:
            read = "SELECT * FROM information_schema.columns"
            columns = ", ".join(f"c{number} INT" for number in range(1000))
            session.execute(f"CREATE STREAM {'w' * 200} ({columns})")
            with self.assertRaisesRegex(errors.ProgramLimitExceeded, "32 MiB of the catalog"):
                session.execute(" UNION ALL ".join([read] * 24))
            self.assertEqual(session.execute(f"{read} LIMIT 1").rowcount, 1)
            long = b"SET application_name = 'a' --" + b"x" * 60_000
            codes = (session.pgconn.prepare(b"%d" % name, long).error_field(ord("C")) for name in range(2000))
            self.assertEqual(next(filter(None, codes)), b"53200")

    def test_limits_and_shutdown_are_reported(self) -> None:
        node = self.enter(started("--max-connections", "2"))
        first, second = (self.enter(closing(node.connect())) for _ in range(2))
        self.refused("limit of 2 connections", node)
        first.execute("CREATE STREAM s (n INT)")
        with self.assertRaises(errors.QueryCanceled):
            with first.cursor().copy("COPY (SELECT n FROM s EMIT CHANGES) TO STDOUT") as copy:
                first.cancel()
                copy.read()

        with urlopen(re.findall(r"http://\S+/", log_of(node))[0] + "metrics") as response:
            metrics = response.read().decode().splitlines()
        for sample in ["sessions 2", 'statements_total{kind="write"} 1', 'errors_total{sqlstate="57014"} 1']:
            self.assertIn(f"hstream_postgres_{sample}", metrics)

        self.assertRaises(errors.ProgramLimitExceeded, second.execute, "SELECT %s", ["x" * (5 << 20)])
        assert node.server
        node.server.stop()
        self.assertRaises(errors.AdminShutdown, first.execute, "SELECT 1")
