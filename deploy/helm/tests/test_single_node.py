"""Runs a single node on a volume as a process, with Secrets and connectors."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Dict

import yaml
from certificate import self_signed
from container import Mount
from kubernetes import Kubernetes, secret
from records import Records
from release import CHART, Release

ALONE: Dict[str, Any] = yaml.safe_load((CHART.parent / "examples" / "single-node.yaml").read_text(encoding="utf-8"))


def test_records_stay_on_the_volume(kubernetes: Kubernetes) -> None:
    kubernetes.apply(Release(ALONE).objects)
    kubernetes.start_all()
    assert list(kubernetes.pods) == ["hstream-0"]
    kubernetes.await_ready()
    records = Records(kubernetes, "orders")
    records.create()
    records.append("before")
    kubernetes.replace("hstream-0")
    kubernetes.await_ready()
    records.append("after")
    assert records.read("after") == ["before", "after"]


def test_clients_need_the_token_and_trust_the_certificate(kubernetes: Kubernetes, tmp_path: Path) -> None:
    access = {
        "tokens": {"secret": "tokens", "keys": ["one", "two"]},
        "tls": {"certManager": {"issuer": "ours"}},
        "outside": {"domain": "example.com"},
    }
    release = Release({**ALONE, **access})
    # Simulates cert-manager.
    wanted = release.find("Certificate", "hstream")["spec"]
    key, certificate = self_signed(tmp_path, [f"DNS:{name}" for name in wanted["dnsNames"]])
    pem = certificate.read_bytes()
    kubernetes.apply(release.objects)
    kubernetes.apply([secret("tokens", one=b"first", two=b"second")])
    kubernetes.apply([secret(wanted["secretName"], tls_crt=pem, tls_key=key.read_bytes(), ca_crt=pem)])
    kubernetes.start_all()
    kubernetes.await_ready()
    assert "All 1 nodes" in kubernetes.finish("hstream-all-nodes-run")

    url = "--service-url=hstreams://hstream.prod.svc:6570"
    command = ["hstream", url, f"--tls-ca={certificate}", "--retry-timeout=1", "node", "list"]
    assert "hstream-0.hstream-nodes.prod.svc:6570" in kubernetes.run("second", [*command, "--token=second"])
    outside = [word.replace(":6570", ":6580") for word in command]
    assert "hstream-0.example.com:6580" in kubernetes.run("outside", [*outside, "--token=second"])
    refused = kubernetes.run("none", command, ends_with=1)
    assert "authorization: Basic <token>" in refused


#: A source connector as a shell script. It writes files wherever connectors must be able to write.
SOURCE = r"""#!/bin/sh
set -e
touch /tmp/trace trace
case $1 in
spec) echo '{"type":"SPEC","spec":{"connectionSpecification":{"type":"object"}}}' ;;
check) echo '{"type":"CONNECTION_STATUS","connectionStatus":{"status":"SUCCEEDED"}}' ;;
discover)
    stream='{"name":"words","json_schema":{},"supported_sync_modes":["full_refresh"]}'
    echo '{"type":"CATALOG","catalog":{"streams":['$stream']}}'
    ;;
read) for word in hello world; do
    echo '{"type":"RECORD","record":{"stream":"words","emitted_at":1,"data":{"word":"'$word'"}}}'
done ;;
esac
"""


def test_a_connector_runs_a_program_that_came_with_an_image(kubernetes: Kubernetes, tmp_path: Path) -> None:
    program = tmp_path / "image" / "bin" / "source-hello"
    program.parent.mkdir(parents=True)
    program.write_text(SOURCE, encoding="utf-8")
    program.chmod(0o755)
    image = {"name": "hello", "image": "registry.example.com/hello:1", "path": "/opt/hello"}
    kubernetes.add_image(image["image"], [Mount(tmp_path / "image", image["path"], read_only=True)])

    connectors = {"images": [image], "sources": {"hello": "/opt/hello/bin/source-hello"}}
    kubernetes.apply(Release({**ALONE, "connectors": connectors}).objects)
    kubernetes.start_all()
    kubernetes.await_ready()
    create = ["hstream", "--host=hstream", "connector", "create", "greeting", "--source=hello", "--config={}"]
    kubernetes.run("create", create)
    texts = ['{"word":"hello"}', '{"word":"world"}']
    assert Records(kubernetes, "greeting_words").read(texts[-1]) == texts
