"""A relay in front of the source database, which makes the snapshot of a small table last as long as a large one."""

from __future__ import annotations

import socket
import threading
from contextlib import contextmanager, suppress
from typing import Iterator


class Relay:
    """It can delay the connections on which the database sends `marker`."""

    def __init__(self, target: int, marker: str) -> None:
        self._target, self._marker = target, marker.encode()
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        self._seconds, self._delayed, self._released = 0.0, threading.Event(), threading.Event()
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    @contextmanager
    def delaying(self, seconds: float) -> Iterator[threading.Event]:
        """Delays end with the block at the latest. The event is set when the first begins."""
        self._delayed, self._released, self._seconds = threading.Event(), threading.Event(), seconds
        try:
            yield self._delayed
        finally:
            self._released.set()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=[self._listener.accept()[0]], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with client, suppress(OSError), socket.create_connection(("127.0.0.1", self._target)) as database:
            requests = threading.Thread(target=self._forward, args=[client, database], daemon=True)
            requests.start()
            self._forward(database, client)
            requests.join()

    def _forward(self, sender: socket.socket, receiver: socket.socket) -> None:
        with suppress(OSError):
            receiver.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for data in iter(lambda: sender.recv(1 << 16), b""):
                if self._marker in data:
                    self._delayed.set()
                    self._released.wait(self._seconds)
                receiver.sendall(data)
        with suppress(OSError):
            receiver.shutdown(socket.SHUT_RDWR)
