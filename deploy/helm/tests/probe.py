"""Runs a pod's probes, as a kubelet does."""

from __future__ import annotations

import socket
import urllib.error
import urllib.request
from typing import Any, Dict, Union

import grpc
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from grpc_health.v1.health_pb2_grpc import HealthStub


def succeeds(probe: Dict[str, Any], address: str, ports: Dict[str, int]) -> bool:
    """Whether the container at this address passes the probe."""
    within = probe.get("timeoutSeconds", 1)

    def port(given: Union[int, str]) -> int:
        return ports[given] if isinstance(given, str) else given

    if "grpc" in probe:
        with grpc.insecure_channel(f"{address}:{port(probe['grpc']['port'])}") as channel:
            request = HealthCheckRequest(service=probe["grpc"].get("service", ""))
            try:
                return HealthStub(channel).Check(request, timeout=within).status == HealthCheckResponse.SERVING
            except grpc.RpcError:
                return False
    if "tcpSocket" in probe:
        try:
            with socket.create_connection((address, port(probe["tcpSocket"]["port"])), within):
                return True
        except OSError:
            return False
    get = probe["httpGet"]
    try:
        with urllib.request.urlopen(f"http://{address}:{port(get['port'])}{get['path']}", timeout=within) as answer:
            return 200 <= answer.status < 400
    except (OSError, urllib.error.URLError):
        return False
