"""Tests of the chart's `lookup` calls, against a stub API server."""

from __future__ import annotations

import json
import shutil
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Dict, Iterator, List

import helm_python as helm
import pytest
import yaml
from release import CHART, Release

Object = Dict[str, Any]
SECRET = {"group": "", "version": "v1", "kind": "Secret"}
#: The discovery responses that Helm needs before it renders and validates a Secret.
ANSWERS: Dict[str, Object] = {
    "/version": {"major": "1", "minor": "30", "gitVersion": "v1.30.0"},
    "/api": {"kind": "APIVersions", "versions": ["v1"]},
    "/apis": {
        "kind": "APIGroupList",
        "groups": [{"name": "apps", "versions": [{"groupVersion": "apps/v1", "version": "v1"}]}],
    },
    "/apis/apps/v1": {
        "kind": "APIResourceList",
        "groupVersion": "apps/v1",
        "resources": [{"name": "statefulsets", "kind": "StatefulSet", "namespaced": True, "verbs": ["get"]}],
    },
    "/api/v1": {
        "kind": "APIResourceList",
        "groupVersion": "v1",
        "resources": [
            {"name": "secrets", "kind": "Secret", "namespaced": True, "verbs": ["get", "patch"]},
            {"name": "persistentvolumeclaims", "kind": "PersistentVolumeClaim", "namespaced": True, "verbs": ["get"]},
        ],
    },
    "/openapi/v3": {"paths": {"api/v1": {"serverRelativeURL": "/openapi/v3/api/v1"}}},
    "/openapi/v3/api/v1": {
        "openapi": "3.0.0",
        "paths": {
            "/api/v1/namespaces/{namespace}/secrets/{name}": {
                "patch": {
                    "x-kubernetes-group-version-kind": SECRET,
                    "parameters": [{"name": "fieldValidation", "in": "query"}],
                }
            }
        },
    },
}


class Server(ThreadingHTTPServer):
    """A stub API server that serves only `objects`, keyed by path."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.objects: Dict[str, Object] = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()


class _Handler(BaseHTTPRequestHandler):
    server: Server

    def do_GET(self) -> None:
        path = self.path.partition("?")[0]
        found = self.server.objects.get(path) or ANSWERS.get(path)
        body = json.dumps(found or {"kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404}).encode()
        self.send_response(200 if found else 404)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Suppresses request logging."""


@pytest.fixture
def server() -> Iterator[Server]:
    with Server() as made:
        yield made
        made.shutdown()


def rendered(server: Server, chart: Path, values: Object) -> List[Object]:
    """Renders an installation against this API server."""
    address = f"http://127.0.0.1:{server.server_port}"
    with helm.Config(
        namespace="prod", kube_apiserver=address, kubeconfig_content="", storage_driver="memory"
    ) as config:
        release = config.install(chart, "hstream", values, dry_run="server")
    return [each for each in yaml.safe_load_all(release.get("manifest", "")) if each]


def chart_with(folder: Path, *names: str) -> Path:
    """Copies the chart with only these templates, so that the stub needs to know few kinds."""
    chart = folder / "hstream"
    shutil.copytree(CHART, chart)
    for template in [path for path in (chart / "templates").rglob("*.*") if path.suffix in (".yaml", ".txt")]:
        if template.name not in names:
            template.unlink()
    return chart


def test_keys_are_made_once_and_kept(server: Server, tmp_path: Path) -> None:
    chart = chart_with(tmp_path, "secret.yaml")

    def secret(*passwords: str) -> Object:
        (only,) = rendered(server, chart, {"nats": {"passwordKeys": list(passwords)}})
        return only

    first = secret("nats-password")
    assert first["data"] != secret("nats-password")["data"]
    # Helm records which release owns an object.
    owner = {"meta.helm.sh/release-name": "hstream", "meta.helm.sh/release-namespace": "prod"}
    kept = {**first, "metadata": {**first["metadata"], "annotations": owner}}
    server.objects["/api/v1/namespaces/prod/secrets/hstream"] = kept
    assert first["data"] == secret("nats-password")["data"]
    # A new password is made beside the old one.
    more = secret("nats-password", "second")["data"]
    assert more.pop("second") not in more.values() and more == first["data"]


def test_the_password_of_nats_changes_in_steps_that_refuse_no_pod(server: Server, tmp_path: Path) -> None:
    chart = chart_with(tmp_path)
    (chart / "templates" / "checks.yaml").write_text('{{ include "hstream.checks" . }}', encoding="utf-8")

    def upgrade(before: List[str], after: List[str]) -> None:
        running = Release({"nats": {"passwordKeys": before}}).find("StatefulSet", "hstream-nats")
        server.objects["/apis/apps/v1/namespaces/prod/statefulsets/hstream-nats"] = running
        assert rendered(server, chart, {"nats": {"passwordKeys": after}}) == []

    steps = [["a"], ["a", "b"], ["b", "a"], ["b"]]
    for before, after in zip(steps, steps[1:]):
        upgrade(before, before)
        upgrade(before, after)
    for before, after in ((["a"], ["b"]), (["a"], ["b", "a"]), (["a", "b"], ["b"])):
        with pytest.raises(helm.HelmError, match=r"it is \[a.*\] now.* \[a, b\], \[b, a\], \[b\]"):
            upgrade(before, after)
