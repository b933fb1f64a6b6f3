"""A client that runs in its own pod and knows only the name of the cluster's Service."""

from __future__ import annotations

import os
from itertools import count
from pathlib import Path
from typing import List

from kubernetes import Kubernetes

PROGRAM = Path(__file__).parent / "published_client.py"


class Records:
    """One stream."""

    _numbers = count()

    def __init__(self, kubernetes: Kubernetes, stream: str) -> None:
        self._kubernetes, self._stream = kubernetes, stream

    def create(self) -> None:
        self._run("create")

    def append(self, text: str) -> None:
        """Appends a text and waits for the acknowledgement."""
        self._run("append", text)

    def read(self, last: str) -> List[str]:
        """Returns the distinct texts from the first record up to `last`."""
        return self._run("read", last).splitlines()

    def fill(self) -> str:
        """Appends until the server refuses, and returns the error."""
        return self._run("fill")

    def _run(self, what: str, *words: str) -> str:
        command = [os.environ["HSTREAM_PUBLISHED_PYTHON"], str(PROGRAM), what, "hstream", self._stream, *words]
        return self._kubernetes.run(f"client-{next(self._numbers)}", command)
