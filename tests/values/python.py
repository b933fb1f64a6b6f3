"""Writes and relays the vectors with a dataclass."""

import os
import sys

import hstreamdb.sync
from model import Sample, cases

CASES = cases()


def write(client: hstreamdb.sync.SyncClient) -> None:
    client.append_many("written", [Sample(n, "python", **{field: value}) for n, (field, value) in CASES.items()])


def relay(client: hstreamdb.sync.SyncClient) -> None:
    for batch in client.stream_reader("written", until="latest", codec=Sample):
        for record in batch:
            sample = record.value()
            field, expected = CASES[sample.n]
            value, route = getattr(sample, field), sample.route + " python"
            assert (type(value), value) == (type(expected), expected), sample
            client.append("relayed", Sample(sample.n, route + " codec", **{field: value}))
            client.append("relayed", {"n": sample.n, "route": route + " plain", field: value})
            insert = f"INSERT INTO relayed (n, route, {field}) VALUES ($1, $2, $3)"
            client.execute(insert, [sample.n, route + " insert", value])
    for n, (field, value) in CASES.items():
        select = f"SELECT {field} AS v FROM written WHERE n = {n} AND route = 'python'"
        for parameter in [value, client.execute(select)[0]["v"]]:
            found = client.select(f"SELECT n FROM written WHERE route = 'python' AND {field} = $1", [parameter]).all()
            assert found == [{"n": n}], (parameter, found)
        select = f"SELECT n FROM relayed WHERE route LIKE 'python python %' AND {field} = $1"
        assert client.select(select, [value]).all() == [{"n": n}] * 3, value


with hstreamdb.sync.connect(os.environ["HSTREAM_URL"]) as connected:
    {"write": write, "relay": relay}[sys.argv[1]](connected)
