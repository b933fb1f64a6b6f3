"""Shared fixtures of the chart's tests."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Iterator

import pytest

# The helper modules are in this folder.
sys.path.insert(0, str(Path(__file__).parent))

from kubernetes import Kubernetes  # noqa: E402
from network import Network  # noqa: E402
from pod import Machine  # noqa: E402


@pytest.fixture(scope="session")
def network() -> Network:
    """Pods can start only in the Linux namespaces that dev/helm.sh creates for the tests."""
    if os.environ.get("HSTREAM_TEST_ALONE", "0") == "0":
        pytest.skip("needs network namespaces, which dev/helm.sh makes as root")
    return Network()


@pytest.fixture
def kubernetes(network: Network, tmp_path: Path) -> Iterator[Kubernetes]:
    """An empty simulated cluster. Its images contain our programs and the NATS server."""
    binary = lambda name: Path(os.environ[name]).resolve()  # noqa: E731
    programs = {
        "hstream-server": binary("HSTREAM_SERVER_BINARY"),
        "hstream": binary("HSTREAM_CLI_BINARY"),
        "nats-server": binary("HSTREAM_NATS_SERVER"),
    }
    made = Kubernetes(network, tmp_path, Machine(programs))
    yield made
    made.close()
