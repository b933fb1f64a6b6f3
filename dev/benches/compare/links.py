"""Controls the test kit's proxy, which delays and limits the traffic to one server and counts its bytes."""

import json
import subprocess
from typing import Dict, NamedTuple


class Conditions(NamedTuple):
    round_trip_ms: int
    #: In each direction, for all connections together. 0 means no limit.
    megabits: int = 0

    @property
    def bytes_per_second(self) -> int:
        return self.megabits * 1_000_000 // 8


LOOPBACK = Conditions(0)


class Link:
    """A process of core-client/benches/link.rs. Clients connect to `address`."""

    def __init__(self, program: str):
        pipe = subprocess.PIPE
        self.process = subprocess.Popen([program, "--serve"], stdin=pipe, stdout=pipe, universal_newlines=True)
        self.address = "127.0.0.1:%d" % int(self.answer())
        self.target_port = 0

    def point_at(self, address: str) -> None:
        self.target_port = int(address.rpartition(":")[2])
        self.set(LOOPBACK)

    def set(self, conditions: Conditions) -> Dict[str, int]:
        """Also resets the open connections. Returns the bytes carried so far: `to_server` and `to_client`."""
        line = "%d %d %d" % (self.target_port, conditions.round_trip_ms, conditions.bytes_per_second)
        print(line, file=self.process.stdin, flush=True)
        return json.loads(self.answer())

    def answer(self) -> str:
        assert self.process.stdout
        line = self.process.stdout.readline()
        if not line:
            raise SystemExit("compare: the link has ended")
        return line

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()
