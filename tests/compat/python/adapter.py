"""Drives our own clients through the conformance adapters."""

import asyncio
import base64
import json
import os

from server import ROOT
from timing import HANG_SECONDS

RUST = os.environ.get("HSTREAM_RUST_ADAPTER", os.path.join(ROOT, "target", "debug", "conformance-rust"))
PYTHON = os.path.join(ROOT, ".setup", "published", "ours", "bin", "python")
#: The command line of each adapter.
COMMANDS = {"rust": [RUST], "python": [PYTHON, os.path.join(ROOT, "tests", "conformance", "adapters", "python.py")]}


class Adapter:
    """An adapter process for one of our clients."""

    def __init__(self, command):
        self.command = command

    async def __aenter__(self):
        self.process = await asyncio.create_subprocess_exec(
            *self.command, stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE, limit=64 * 1024 * 1024
        )
        return self

    async def __aexit__(self, *_):
        if self.process.returncode is None:
            self.process.kill()
        await self.process.wait()

    async def do(self, name, **arguments):
        self.process.stdin.write(json.dumps({"do": name, **arguments}).encode() + b"\n")
        await self.process.stdin.drain()
        line = await self.process.stdout.readline()
        if not line:
            raise AssertionError("%s ended in %s, see its words above" % (self.command[-1], name))
        answer = json.loads(line)
        if "ok" not in answer:
            raise AssertionError("%s of %s: %s" % (name, self.command[-1], answer))
        return answer["ok"]

    async def append(self, records):
        encoded = [[key, base64.b64encode(payload).decode()] for key, payload in records]
        return (await self.do("append", records=encoded))["ids"]

    async def attach(self, subscription):
        await self.do("attach", subscription=subscription, consumer="main", options={})

    async def detach(self):
        """Detaches the consumer. Returns True if the server received every acknowledgement."""
        return (await self.do("detach", consumer="main"))["clean"]

    async def receive(self, count):
        """Receives and acknowledges `count` records, and returns them as (id, key, payload)."""
        records = []
        while len(records) < count:
            answer = await self.do("receive", consumer="main", timeout_ms=HANG_SECONDS * 1000, ack=True)
            if not answer["records"]:
                break
            records.extend((r["id"], r["key"], base64.b64decode(r["payload"])) for r in answer["records"])
        return records
