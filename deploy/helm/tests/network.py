"""The pod network: a bridge, and a network namespace with an address for each pod."""

from __future__ import annotations

import subprocess
from itertools import count

#: The address of this process on the bridge, used for DNS and probes.
MACHINE = "10.244.0.1"


class Network:
    """Lives in the network namespace that the tests have for themselves, and ends with it."""

    def __init__(self) -> None:
        self._hosts = count(2)
        # Names of namespaces are files; these are seen by the tests only.
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
        # With an address of its own: a bridge otherwise takes one of its ports, which changes as pods come and go.
        _ip("link add pods address 02:00:00:00:00:01 type bridge")
        _ip(f"address add {MACHINE}/16 dev pods")
        _ip("link set pods up")

    def add(self, name: str) -> str:
        """Creates a namespace and returns its address. Addresses are never reused."""
        number = next(self._hosts)
        address = f"10.244.{number // 250}.{number % 250 + 2}"
        _ip(f"netns add {name}")
        _ip(f"link add eth0 netns {name} type veth peer name pod{number}")
        _ip(f"link set pod{number} master pods up")
        _ip(f"-n {name} link set lo up")
        _ip(f"-n {name} address add {address}/16 dev eth0")
        _ip(f"-n {name} link set eth0 up")
        return address

    def remove(self, name: str) -> None:
        _ip(f"netns delete {name}")


def _ip(arguments: str) -> None:
    done = subprocess.run(["ip", *arguments.split()], capture_output=True, text=True)
    assert done.returncode == 0, f"`ip {arguments}`: {done.stderr.strip()}"
