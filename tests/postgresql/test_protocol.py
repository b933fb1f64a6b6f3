"""Sends the same sequences of protocol messages to both servers, including sequences that drivers rarely produce."""

from __future__ import annotations

import socket
import struct

from harness import Comparison, Endpoint, both
from server import TIMEOUT_SECONDS


def message(tag: str, *parts: str | bytes) -> bytes:
    body = b"".join(part.encode() + b"\0" if isinstance(part, str) else part for part in parts)
    return tag.encode() + struct.pack("!i", len(body) + 4) + body


def query(*texts: str) -> bytes:
    return b"".join(message("Q", text) for text in texts)


def parse(sql: str, name: str = "") -> bytes:
    return message("P", name, sql, b"\0\0")


def bind(*values: bytes, portal: str = "", name: str = "", formats: tuple[int, ...] = ()) -> bytes:
    sized = [struct.pack("!i", len(value)) + value for value in values]
    results = struct.pack(f"!h{len(formats)}h", len(formats), *formats)
    return message("B", portal, name, struct.pack("!hh", 0, len(values)), *sized, results)


def execute(rows: int = 0, portal: str = "") -> bytes:
    return message("E", portal, struct.pack("!i", rows))


def run(sql: str, *values: bytes, rows: int = 0, portal: str = "") -> bytes:
    return parse(sql) + bind(*values, portal=portal) + message("D", "P" + portal) + execute(rows, portal)


SYNC = message("S")
BEGIN = query("BEGIN")
ALL = "SELECT id FROM wire ORDER BY id"
ONE = "SELECT id FROM wire WHERE id = $1"
CURSOR = BEGIN + query(f"DECLARE c CURSOR FOR {ALL}")
COPY = "COPY wire_log FROM STDIN"
INSERT = "INSERT INTO wire_log VALUES ($1) ON CONFLICT DO NOTHING RETURNING id"

CASES = {
    "empty statements": [query("", ";; -- nothing"), run(""), execute(), message("D", "S")],
    "fetch sizes": [run(ALL, rows=2), execute(3), execute(1), execute()],
    "Sync closes a portal": [run(ALL, rows=1), SYNC, execute()],
    "two portals": [BEGIN, run(ALL, rows=1, portal="a"), SYNC, run(ALL, rows=2), query(ALL), execute(0, "a")],
    "COMMIT closes a portal": [BEGIN, run(ALL, rows=1, portal="a"), run("COMMIT"), execute(1, "a")],
    "a portal outlasts its statement": [parse(ALL, "s"), bind(name="s"), message("C", "Ss"), execute(), bind(name="s")],
    "skipping until Sync": [run("SELECT nope FROM wire"), run("DELETE FROM wire"), query(ALL), SYNC, run(ALL)],
    "a failed transaction": [BEGIN, run(ALL, rows=1, portal="a"), query("SELECT nope FROM wire"), execute(1, "a")],
    "a failed Parse drops the unnamed statement": [parse(ALL), parse("SELECT 1; SELECT 2"), SYNC, bind()],
    "repeated names": [parse(ALL, "s") * 2, SYNC, bind(portal="a", name="s") * 2],
    "missing names": [message("C", "Sx"), message("C", "Px"), message("D", "Sx"), SYNC, message("D", "Px")],
    "invalid Binds": [run(ONE), SYNC, bind(b"x"), SYNC, bind(b"1", formats=(1, 1)), SYNC, message("B", "", "")],
    "invalid UTF-8": [message("Q", b"SELECT '\xff'\0"), run("SELECT $1::text", b"\xff")],
    "positions count characters": [query("SELECT 'äö' AS a; SELECT 'ü', nope FROM wire")],
    "binary results": [parse(ONE), message("D", "S"), bind(b"2", formats=(1,)), message("D", "P"), execute()],
    "settings": [run("SET application_name = 'a'"), run("SHOW application_name", rows=1), execute()],
    "a command runs once": [run("DELETE FROM wire WHERE id = 0"), execute()],
    "a suspended FETCH": [CURSOR, run("FETCH 3 c", rows=1), execute(1), run("FETCH ALL c")],
    "a cursor is a portal": [CURSOR, message("D", "Pc"), execute(2, "c"), query("MOVE 1 c", "FETCH c")],
    "a portal is a cursor": [BEGIN, parse(ALL), bind(portal="a"), query("MOVE 2 a"), execute(0, "a")],
    "a cursor with parameters": [BEGIN, run(f"DECLARE c BINARY CURSOR FOR {ONE}", b"3"), query("FETCH c")],
    "EXECUTE": [parse(ONE, "s"), run("EXECUTE s(1 + 1)"), query("EXECUTE s(NULL)", "EXECUTE s", "DEALLOCATE s")],
    "gathered inserts": [*(run(INSERT, key) for key in (b"1", b"2", b"1")), run("SELECT count(*) FROM wire_log")],
    "an invalid value in a pipeline": [run(INSERT, key) for key in (b"1", b"x", b"3")],
    "COPY TO": [run(f"COPY ({ALL}) TO STDOUT", rows=1)],
    "COPY FROM": [run(COPY), SYNC, *(message("d", piece) for piece in (b"1", b"", b"0\n11")), message("c")],
    "a failed COPY": [query(COPY), message("d", b"x\n"), message("d", b"12\n"), message("c")],
    "an abandoned COPY": [run(COPY), SYNC, message("f", "no file"), run(ALL)],
    "a stale plan fails at Bind": [
        parse("SELECT * FROM wire", "read") + parse("DELETE FROM wire RETURNING *", "write") + SYNC,
        query("ALTER TABLE wire ADD COLUMN more int"),
        *(bind(name=name) + message("D", "P") + execute() + SYNC for name in ("read", "write")),
    ],
}


def comparable(tag: bytes, body: bytes) -> object:
    """Leaves out the wording of errors, and the tables from which columns come."""
    if tag == b"E":
        return [field for field in body.split(b"\0") if field[:1] in (b"V", b"C", b"P")]
    if tag == b"T":
        name, _, rest = body[2:].partition(b"\0")
        return name, rest[6:]
    return body


def exchange(endpoint: Endpoint, messages: list[bytes]) -> list[tuple[bytes, object]]:
    """Returns the responses after the login."""
    startup = message("", b"\0\3\0\0", "user", endpoint.user, "database", endpoint.database, "")
    responses = []
    with socket.create_connection((endpoint.host, endpoint.port), TIMEOUT_SECONDS) as connection:
        connection.sendall(b"".join([startup, *messages, SYNC, message("X")]))
        with connection.makefile("rb") as reader:
            for header in iter(lambda: reader.read(5), b""):
                tag, length = struct.unpack("!ci", header)
                responses.append((tag, comparable(tag, reader.read(length - 4))))
    return responses[responses.index((b"Z", b"I")) + 1 :]


class Protocol(Comparison):
    def test_message_sequences(self) -> None:
        for endpoint in both():
            endpoint.execute("CREATE TABLE wire (id int PRIMARY KEY); CREATE TABLE wire_log (id int PRIMARY KEY)")
            endpoint.execute("INSERT INTO wire VALUES (1), (2), (3), (4), (5)")
        for name, messages in CASES.items():
            with self.subTest(name):
                self.same(lambda endpoint, messages=messages: exchange(endpoint, messages))
