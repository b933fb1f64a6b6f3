"""A DNS server that caches answers about pods for some time, like cluster DNS."""

from __future__ import annotations

import time
from typing import Callable, Dict, List, Optional, Tuple

from dnslib import QTYPE, RCODE, RR, A, DNSRecord
from dnslib.server import BaseResolver, DNSLogger, DNSServer

#: Seconds for which a real cluster caches an answer, including NXDOMAIN.
KEPT = 30.0
#: Whether the answer may be cached, and the addresses; None for a name that does not exist.
Answer = Tuple[bool, Optional[List[str]]]


class Names(BaseResolver):
    """Answers queries by calling `look_up`."""

    def __init__(self, address: str, look_up: Callable[[str], Answer], speed: Callable[[], float]) -> None:
        self._look_up, self._speed = look_up, speed
        self._kept: Dict[str, Tuple[float, Optional[List[str]]]] = {}
        quiet = DNSLogger("error")
        self._servers = [DNSServer(self, address=address, port=53, tcp=tcp, logger=quiet) for tcp in (False, True)]
        for server in self._servers:
            server.start_thread()

    def resolve(self, request: DNSRecord, handler: object) -> DNSRecord:
        name = str(request.q.qname).rstrip(".").lower()
        since, addresses = self._kept.get(name, (0.0, None))
        if time.monotonic() - since > KEPT / self._speed():
            is_kept, addresses = self._look_up(name)
            if is_kept:
                self._kept[name] = (time.monotonic(), addresses)
        reply = request.reply()
        if addresses is None:
            reply.header.rcode = RCODE.NXDOMAIN
        elif request.q.qtype == QTYPE.A:
            for address in addresses:
                reply.add_answer(RR(request.q.qname, QTYPE.A, rdata=A(address), ttl=0))
        return reply

    def close(self) -> None:
        for server in self._servers:
            server.stop()
            server.server.server_close()
