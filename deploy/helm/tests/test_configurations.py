"""Starts the nodes with each documented set of values, appends and reads a record, and stops them with SIGTERM."""

from __future__ import annotations

import os
import re
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Dict

import pytest
import yaml
from certificate import issued, self_signed
from kubernetes import secret
from loopback import HOST, Loopback, Node
from release import CHART, Release

Object = Dict[str, Any]
TOKEN, PASSWORD = "token-of-the-test", "n0123456789abcdef"


def documented_values() -> Dict[str, Object]:
    """Returns the defaults, the example files and the values in the manual, by their origin."""
    files = [CHART / "values.yaml", *sorted((CHART.parent / "examples").glob("*.yaml"))]
    found = {path.stem: yaml.safe_load(path.read_text(encoding="utf-8")) for path in files}
    pages = ["docs/guides/operations/kubernetes.md", "docs/reference/server/kubernetes.md"]
    manual = "".join((CHART.parents[2] / page).read_text(encoding="utf-8") for page in pages)
    blocks = map(yaml.safe_load, re.findall(r"^```yaml\n(.*?)^```", manual, re.MULTILINE | re.DOTALL))
    # The other blocks are parts of manifests.
    in_manual = [block for block in blocks if block.keys() & found["values"].keys()]
    assert in_manual
    found.update((f"manual-{number}", block) for number, block in enumerate(in_manual))
    return found


#: Values that change the nodes' configuration and that no example has.
OTHERS = {
    "logFormat": "json",
    "sqlDialect": 1,
    "postgres": {"enabled": True},
    "httpHosts": ["console.example.com"],
    "tls": {"secret": "hstream-tls", "clientCertificates": True, "webhooksWithoutClientCertificate": True},
    "store": {"streamReplicas": 1, "minStreamReplicas": 1},
    "config": {"hserver": {"log-level": "warning"}},
}
VALUES = {**documented_values(), "others": OTHERS}


@pytest.mark.parametrize("origin", VALUES)
def test_the_nodes_serve_and_stop(origin: str, tmp_path: Path) -> None:
    release = Release(VALUES[origin])
    key, certificate = self_signed(tmp_path, [f"IP:{HOST}"])
    pem = certificate.read_bytes()
    # The Secrets that the examples ask the user or cert-manager to create.
    release.objects += [
        secret("hstream-tokens", token=TOKEN.encode()),
        secret("hstream-internal", **{"gossip-key": b"6f" * 32, "nats-password": PASSWORD.encode()}),
        secret("hstream-tls", tls_crt=pem, tls_key=key.read_bytes(), ca_crt=pem),
        secret("hstream-internal-tls", **issued(tmp_path / "internal", [f"IP:{HOST}"])),
        secret("hstream-store", url=b"nats://replaced"),
    ]
    with ExitStack() as resources:
        loopback = Loopback(tmp_path, resources)
        has_tls = "tls {" in release.files["hstream/templates/nats/config.yaml"]
        internal_tls = tmp_path / "internal" if has_tls else None
        store = f"hstream:{PASSWORD}@{loopback.start_nats(PASSWORD, internal_tls)}"
        replicas = release.find("StatefulSet", "hstream")["spec"]["replicas"]
        nodes = [Node(release, number, loopback) for number in range(replicas)]
        for node in nodes:
            node.start(nodes, store)
        for node in nodes:
            node.await_ready()

        settings = nodes[0].config["hserver"]
        access = [f"--token={TOKEN}"] if "token-path" in settings else []
        access += [f"--tls-ca={certificate}"] if settings.get("enable-tls") else []
        access += [f"--tls-cert={certificate}", f"--tls-key={key}"] if "tls-ca-path" in settings else []
        assert (nodes[0].outside_port is not None) == bool(VALUES[origin].get("outside", {}).get("domain"))

        def hstream(port: int, *words: str, text: str = "") -> str:
            command = [os.environ["HSTREAM_CLI_BINARY"], f"--host={HOST}", f"--port={port}", *access, *words]
            environment = {"HOME": str(tmp_path)}
            done = subprocess.run(command, input=text, env=environment, capture_output=True, text=True, timeout=120)
            assert done.returncode == 0, f"{done.stderr}\n{nodes[0].log()}"
            return done.stdout

        hstream(nodes[0].port, "stream", "create", "orders")
        hstream(nodes[0].outside_port or nodes[0].port, "append", "orders", text="the record\n")
        assert hstream(nodes[0].port, "read", "orders") == "the record\n"
        for node in nodes:
            assert node.stop() == 0, node.log()
