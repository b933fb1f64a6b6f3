"""Every node of a test server serves every statement, including those that PostgreSQL lacks."""

from __future__ import annotations

import os
import socket
import struct
import subprocess
import unittest
from contextlib import ExitStack
from typing import BinaryIO
from urllib.parse import urlparse

import psycopg
from cluster import NODES, started_cluster
from harness import Endpoint
from psycopg import errors
from server import BINARY, TIMEOUT_SECONDS, free_port, poll
from test_writes import outcome

CANCEL_REQUEST = 80877102


def receive(stream: BinaryIO, kind: bytes) -> bytes:
    """Returns the body of the next message of this kind."""
    while True:
        found, length = struct.unpack("!ci", stream.read(5))
        body = stream.read(length - 4)
        if found == kind:
            return body
        assert found != b"E", body


def framed(body: bytes) -> bytes:
    return struct.pack("!i", len(body) + 4) + body


class Cluster(unittest.TestCase):
    nodes: list[Endpoint]

    @classmethod
    def setUpClass(cls) -> None:
        resources = ExitStack()
        cls.addClassCleanup(resources.close)
        command = [str(BINARY), "--for-tests", "--nodes", "2", "--postgres-port", "0"]
        server = resources.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        )
        assert server.stdout
        values = dict(line.strip().split(" ", 1) for line in iter(server.stdout.readline, "ok\n"))
        port = urlparse(values["postgres"]).port
        assert port
        cls.nodes = [Endpoint(port), Endpoint(port + 10)]
        cls.nodes[0].execute("CREATE STREAM s (n INT)")

    def test_every_node_joins_the_catalog_and_its_session_with_a_table(self) -> None:
        self.nodes[0].execute("CREATE TABLE names (name TEXT PRIMARY KEY); INSERT INTO names VALUES ('names')")
        for node in self.nodes:
            self.assertEqual(node.execute("SELECT relnatts FROM names JOIN pg_class ON relname = name"), [(1,)])
            self.assertEqual(node.execute("SELECT user FROM names WHERE name <> current_user"), [(node.user,)])
        oid = "SELECT 'names'::regclass::oid"
        before = self.nodes[0].execute(oid)
        self.nodes[0].execute("ALTER TABLE names ADD COLUMN more INT")
        self.assertEqual(self.nodes[1].execute(oid), before)

    def test_the_zone_and_the_date_order_of_a_session_reach_the_owner(self) -> None:
        self.nodes[0].execute("CREATE TABLE zoned (k INT PRIMARY KEY, at TIMESTAMPTZ)")
        for node in self.nodes:
            with node.connect() as session:
                session.execute("SET TIME ZONE 'AAA5BBB'; SET DateStyle = DMY; DELETE FROM zoned")
                session.cursor().executemany("INSERT INTO zoned VALUES (%s, '01/07/2024 09:00')", [[1], [2]])
                session.execute("INSERT INTO zoned SELECT 3, '01/07/2024 09:00'::timestamptz")
                rows = session.execute("SELECT at::text FROM zoned").fetchall()
                self.assertEqual(rows, [("2024-07-01 09:00:00-04",)] * 3)

    def test_every_node_creates_uses_and_drops_an_index(self) -> None:
        self.nodes[0].execute("CREATE TABLE ix (k INT PRIMARY KEY, n INT); INSERT INTO ix VALUES (1, 2), (2, 1)")
        for one, other in (self.nodes, self.nodes[::-1]):
            one.execute("CREATE INDEX by_n ON ix (n)")
            poll("the index", lambda node=other: node.execute("SELECT n FROM ix WHERE n > 0") == [(1,), (2,)] or None)
            self.assertRaises(errors.DuplicateTable, other.execute, "CREATE INDEX by_n ON ix (k)")
            other.execute("DROP INDEX by_n")

    def test_a_failed_copy_of_up_to_4_mib_stores_nothing_through_any_node(self) -> None:
        self.nodes[0].execute("CREATE TABLE whole (k INT PRIMARY KEY, v TEXT, price NUMERIC)")
        rows = "".join(f"{key:04},{'x' * 1016},1\n" for key in range(4095))
        for node in self.nodes:
            with node.connect() as session:
                for last, code in [("x,,\n", "22P02"), ("0,,\n", "23505")]:
                    self.assertEqual(outcome(session, "COPY whole FROM STDIN CSV", rows + last)[1], code)
                    self.assertEqual(node.execute("SELECT count(*) FROM whole"), [(0,)])

    def test_the_cause_of_an_error_or_a_warning_reaches_every_node(self) -> None:
        self.nodes[0].execute(
            "CREATE TABLE causes (k INT PRIMARY KEY, v TEXT); INSERT INTO causes VALUES (1, 'division by zero');"
            "CREATE VIEW dates AS SELECT k, v::date AS day FROM causes"
        )
        for node in self.nodes:
            self.assertRaises(errors.InvalidDatetimeFormat, node.execute, "SELECT * FROM dates")
            self.assertRaises(errors.DependentObjectsStillExist, node.execute, "DROP TABLE causes")
        self.nodes[0].execute("PAUSE QUERY causes")
        for node in self.nodes:
            self.assertRaises(errors.ObjectNotInPrerequisiteState, node.execute, "SELECT * FROM causes")

    def test_results_and_errors_are_the_same_on_the_owner_and_elsewhere(self) -> None:
        self.nodes[0].execute("CREATE TABLE t (k INT PRIMARY KEY, v TEXT)")
        for key, node in enumerate(self.nodes):
            with node.connect() as session:
                session.execute(f"DECLARE live CURSOR WITH HOLD FOR SELECT v FROM t WHERE k = {key} EMIT CHANGES")
                self.assertEqual(session.execute("INSERT INTO t VALUES (%s, 'a')", [key]).rowcount, 1)
                self.assertEqual(session.execute("FETCH live").fetchall()[0][0], "a")
                read = session.execute("SELECT upper(v), k, k FROM t WHERE k = %s", [key])
                self.assertEqual([column.name for column in read.description or []], ["upper", "k", "k"])
                self.assertEqual(read.fetchall(), [("A", key, key)])
                self.assertRaises(errors.DivisionByZero, session.execute, "SELECT 1 / k FROM t")
                with self.assertRaises(errors.UniqueViolation) as caught:
                    session.execute("INSERT INTO t VALUES (0, 'b')")
                self.assertEqual(caught.exception.diag.constraint_name, "t_pkey")
                self.assertEqual(caught.exception.diag.message_detail, "Key (k)=(0) already exists.")
                read = session.execute("SELECT to_jsonb(t) FROM t WHERE k = 0 AND to_jsonb(t) ?| '{v}'")
                self.assertEqual(read.fetchall(), [({"k": 0, "v": "a"},)])

    def test_pipelined_changes_keep_their_outcomes_when_they_are_forwarded(self) -> None:
        self.nodes[0].execute("CREATE TABLE many (k INT PRIMARY KEY)")
        for node in self.nodes:
            with node.connect() as session, session.cursor() as cursor:
                with cursor.copy("COPY many FROM STDIN") as copy:
                    copy.write("1\n2\n3\n")
                cursor.executemany("DELETE FROM many WHERE k <= %s RETURNING k", [[0], [2], [2], [3]], returning=True)
                self.assertEqual([one.fetchall() for one in cursor.results()], [[], [(1,), (2,)], [], [(3,)]])

    def test_definitions_have_tags_and_listings_have_rows(self) -> None:
        with self.nodes[0].connect() as owner, self.nodes[1].connect() as other:
            create = "create view v as select n, count(*) from s group by n"
            self.assertEqual(owner.execute(create).statusmessage, "CREATE VIEW")
            self.assertRaises(errors.DuplicateTable, other.execute, create)
            for kind, name in [("STREAMS", "s"), ("VIEWS", "v"), ("QUERIES", "v"), ("FUNCTIONS", "ABS")]:
                self.assertIn(name, [row[0] for row in owner.execute(f"SHOW {kind}", binary=True)])
            self.assertEqual(other.execute("DESCRIBE v").fetchall()[0][0]["kind"], "view")
            self.assertIn("group by n", other.execute("SHOW CREATE VIEW v").fetchall()[0][0])
            self.assertGreater(len(other.execute("EXPLAIN SELECT n FROM s WHERE n > 1").fetchall()), 1)
            owner.execute("CREATE VIEW w AS SELECT count(*) FROM v")
            self.assertRaises(errors.DependentObjectsStillExist, other.execute, "DROP VIEW v")
            self.assertEqual(other.execute("DROP VIEW v CASCADE").statusmessage, "DROP VIEW")
            self.assertRaises(errors.UndefinedTable, owner.execute, "DROP VIEW v")

    def test_a_cancel_request_may_arrive_at_another_node(self) -> None:
        session, other = (socket.create_connection((node.host, node.port), TIMEOUT_SECONDS) for node in self.nodes)
        with session, other, session.makefile("rb") as stream:
            session.sendall(framed(b"\0\3\0\0user\0tester\0\0"))
            key = receive(stream, b"K")
            session.sendall(b"Q" + framed(b"COPY (SELECT n FROM s EMIT CHANGES) TO STDOUT\0"))
            receive(stream, b"H")
            other.sendall(framed(struct.pack("!i", CANCEL_REQUEST) + key))
            self.assertIn(b"C57014", receive(stream, b"E"))


@unittest.skipUnless(os.environ.get("HSTREAM_TEST_ALL"), "it waits for a lease to expire")
class Failover(unittest.TestCase):
    def test_a_session_and_its_cursor_outlive_the_owner_of_their_table(self) -> None:
        ports = [free_port() for _ in range(NODES)]
        with started_cluster(ports) as servers:
            first = Endpoint(ports[0])
            first.execute("""
                CREATE TABLE t (k INT PRIMARY KEY); CREATE VIEW v AS SELECT sum(k) AS s FROM t; INSERT INTO t VALUES (1)
            """)
            owner = next(row[2] for row in first.execute("SHOW QUERIES") if row[0] == "t") - 1
            lost, other = Endpoint(ports[owner]), Endpoint(ports[owner - 1])
            with lost.connect() as broken, other.connect(prepare_threshold=0) as session:
                insert, read = "INSERT INTO t VALUES (%s) ON CONFLICT DO NOTHING", "SELECT s FROM v"
                session.execute("DECLARE live CURSOR WITH HOLD FOR SELECT k FROM t EMIT CHANGES")
                session.execute(f"SET statement_timeout = '{TIMEOUT_SECONDS}s'")
                session.execute(insert, [2])
                self.assertEqual(session.execute(read).fetchall(), [(3,)])
                servers[owner].kill()
                self.assertRaises(psycopg.OperationalError, broken.execute, read)
                try:
                    session.execute(insert, [4])
                except errors.StatementCompletionUnknown:
                    # It was sent before the node saw its connection to the owner close.
                    session.execute(insert, [4])
                self.assertEqual(session.execute(read).fetchall(), [(7,)])
                self.assertEqual(session.execute("FETCH 3 FROM live").fetchall(), [(1,), (2,), (4,)])
            with lost.connect(host=f"{lost.host},{other.host}", port=f"{lost.port},{other.port}") as session:
                self.assertEqual(session.execute("SELECT k FROM t ORDER BY k").fetchall(), [(1,), (2,), (4,)])
