"""Fixtures for pytest: ``pytest_plugins = ["hstreamdb.testing.fixtures"]`` in ``conftest.py``."""

from typing import Iterator

import pytest

from . import Server

__all__ = ["hstreamdb_server"]


@pytest.fixture(scope="session")
def hstreamdb_server() -> Iterator[Server]:
    """A server shared by all tests of a session, or of a pytest-xdist worker.

    Tests that kill or pause the server should start their own :class:`hstreamdb.testing.Server`.
    """
    with Server() as server:
        yield server
