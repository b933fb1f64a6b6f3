"""The calls that the steps of a fixture name. A call keeps its name and its meaning, because fixtures are frozen."""

from __future__ import annotations

import json
import sqlite3
import time
import urllib.error
import urllib.request
from contextlib import closing
from pathlib import Path
from typing import Any, Callable

import hstreamdb
import hstreamdb.sync
from node import ADMIN_TOKEN, Process
from server import MAX_RECORDS, TIMEOUT_SECONDS, Refused, Row, without_labels

#: The failures of a call while a node has not yet taken over a resource, or a sink has not yet written.
_NOT_YET = (Refused, hstreamdb.HStreamError, sqlite3.OperationalError, FileNotFoundError)
_OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def ordered(values: list[Any]) -> list[Any]:
    return sorted(values, key=lambda value: json.dumps(value, sort_keys=True))


def eventually(ask: Callable[[], Any], is_right: Callable[[Any], bool]) -> Any:
    """Repeats a call until its answer is right. At the deadline, it returns the last answer or raises its error."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    pause = 0.05
    while time.monotonic() < deadline:
        try:
            answer = ask()
            if is_right(answer):
                return answer
        except _NOT_YET:
            pass
        time.sleep(pause)
        pause = min(1.5 * pause, 0.5)
    return ask()


class Session:
    """SQL goes over REST, whose plain rows are the same in all releases. Other calls use the Python client."""

    def __init__(self, server: Process, folder: Path, exports: str) -> None:
        self._server = server
        self._folder = folder
        self._exports = folder / exports
        url = f"hstream://127.0.0.1:{server.port('Server is started on port ')}"
        self.client = hstreamdb.sync.connect(url, auth_token=ADMIN_TOKEN)

    def close(self) -> None:
        self.client.close()

    def call(self, name: str, *arguments: Any) -> Any:
        return getattr(self, name)(*arguments)

    def _request(self, path: str, body: Any = None, token: str = ADMIN_TOKEN) -> tuple[Any, str]:
        """Returns the body and the warnings."""
        url = f"http://127.0.0.1:{self._server.port('http://127.0.0.1:')}{path}"
        data = None if body is None else json.dumps(body).encode()
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json", "X-Token": ADMIN_TOKEN * 2}
        try:
            with _OPENER.open(urllib.request.Request(url, data, headers), timeout=TIMEOUT_SECONDS) as response:
                return json.loads(response.read() or "null"), response.getheader("hstream-warnings", "")
        except urllib.error.HTTPError as error:
            raise Refused(f"{path} {body}: status {error.code}: {error.read().decode()}") from None

    # Streams

    def streams(self) -> list[Any]:
        return ordered([[s.name, s.shard_count, s.backlog_duration_secs] for s in self.client.list_streams()])

    def size_limit(self, stream: str) -> int:
        return self.client.stream_storage(stream).retention_bytes

    def append(self, stream: str, payloads: list[str], key: str = "") -> None:
        """Appends each record in its own batch."""
        for payload in payloads:
            self.client.append(stream, payload, key)

    def _read(self, stream: str) -> list[hstreamdb.ReceivedRecord[Any]]:
        with self.client.stream_reader(stream, from_="earliest", until="latest") as reader:
            return list(reader.records())

    def records(self, stream: str) -> list[Any]:
        return ordered([[str(r.id), r.key, dict(r.attributes), r.payload.decode()] for r in self._read(stream)])

    def payloads(self, stream: str) -> list[str]:
        """In the order of their keys, and within a key in the order of their ids."""
        records = sorted(self._read(stream), key=lambda record: (record.key, record.id.batch_id))
        return [record.payload.decode() for record in records]

    def trim(self, stream: str) -> str:
        try:
            self.client.trim_stream(stream, "latest")
        except hstreamdb.FailedPreconditionError:
            return "held"
        return "trimmed"

    def produce(self, stream: str, name: str, count: int) -> list[bool]:
        """Appends the numbers below `count` with a named producer. Returns which of them were duplicates."""
        with self.client.producer(stream, name=name) as producer:
            return [producer.append(str(number), sequence=number).is_duplicate for number in range(count)]

    def repeat(self, stream: str, idempotency_key: str) -> bool:
        """Appends twice, and returns whether the second record was a duplicate. For the first, the date decides."""
        ids = [self.client.append(stream, "repeated", idempotency_key=idempotency_key) for _ in range(2)]
        return ids[1].is_duplicate

    # Subscriptions

    def subscriptions(self) -> list[Any]:
        found = self.client.list_subscriptions()
        return ordered([[s.subscription_id, s.stream_name, s.ack_timeout, s.max_unacks] for s in found])

    def policy(self, subscription: str, fields: list[str]) -> list[Any]:
        (found,) = [listed for listed in self.client.list_subscriptions() if listed.subscription_id == subscription]
        return [getattr(found.policy, field) for field in fields]

    def lag(self, subscription: str) -> int:
        return self.client.subscription_lag(subscription).records

    def redrive(self, subscription: str) -> int:
        return self.client.redrive_subscription(subscription)

    def consume(self, subscription: str, last: str, outcomes: dict[str, str] | None = None) -> list[Any]:
        """Receives records up to the payload `last`, and returns each payload with the number of its attempt.

        `outcomes` has `nack`, `reject` or `keep` for the payloads that are not acknowledged.
        """
        received: list[Any] = []
        with self.client.consumer(subscription) as consumer:
            while last not in [payload for payload, _ in received]:
                batch = consumer.next_batch(TIMEOUT_SECONDS)
                assert batch is not None, f"{subscription} has delivered only {received}"
                for record in batch.records:
                    payload = record.payload.decode()
                    received.append([payload, record.delivery_count or 1])
                    outcome = (outcomes or {}).get(payload)
                    if outcome == "nack":
                        record.nack(3)
                    elif outcome == "reject":
                        record.reject("a reason")
                    elif outcome is None:
                        record.ack()
        return received

    def is_scheduled(self, queue: str, due_secs: int) -> bool:
        """Whether the only job of a queue waits until it is due, and no longer."""
        scheduled = self.client.subscription_status(queue).scheduled_records
        return scheduled == (1 if time.time() < due_secs else 0)

    # SQL

    def reply(self, sql: str, token: str = ADMIN_TOKEN) -> str:
        """Returns the rows and the warnings of a statement as text."""
        return json.dumps(self._request("/v1/sql", {"sql": f"{sql};"}, token))

    def run(self, *statements: str) -> None:
        for sql in statements:
            self.reply(sql)

    def select(self, sql: str, token: str = ADMIN_TOKEN) -> list[Row]:
        return ordered(self._request("/v1/sql", {"sql": f"{sql};"}, token)[0])

    def view(self, name: str) -> list[Row]:
        return self.select(f"SELECT * FROM {name}")

    def plan_has(self, sql: str, text: str) -> bool:
        return text in self.reply(f"EXPLAIN {sql}")

    def insert(self, stream: str, rows: list[Row]) -> None:
        for row in rows:
            self._request(f"/v1/streams/{stream}/records", [{"data": row}])

    def rows(self, stream: str) -> list[Row]:
        records = self._request(f"/v1/streams/{stream}/records?limit={MAX_RECORDS}")[0]["records"]
        return ordered([without_labels(record["data"]) for record in records])

    def last_row(self, stream: str) -> Row | None:
        """The rows before it depend on how the query has batched its input."""
        records = self._request(f"/v1/streams/{stream}/records?limit={MAX_RECORDS}")[0]["records"]
        return without_labels(records[-1]["data"]) if records else None

    # Connectors

    def connectors(self) -> list[str]:
        return sorted(connector.name for connector in self.client.list_connectors())

    def resume(self, connector: str, config: Row) -> None:
        """Changes the settings of a paused connector, in which `$folder` is the server's folder, and resumes it."""
        self.client.alter_connector_config(connector, json.dumps(config).replace("$folder", str(self._folder)))
        self.client.resume_connector(connector)

    def deliver(self, webhook: str, event: Row) -> None:
        self._request(f"/v1/webhooks/{webhook}", event)

    def lines(self, file: str) -> list[int]:
        """The field `id` of the records that the destination of the tests has written."""
        return [json.loads(line)["record"]["data"]["id"] for line in (self._folder / file).read_text().splitlines()]

    def exported_table(self, file: str, sql: str) -> list[Any]:
        with closing(sqlite3.connect(f"file:{self._exports / file}?mode=ro", uri=True)) as database:
            return ordered([list(row) for row in database.execute(sql)])

    def exported_files(self, folder: str, column: str) -> list[Any]:
        files = (self._exports / folder).rglob("*.jsonl")
        return ordered([json.loads(line)[column] for file in files for line in file.read_text().splitlines()])
