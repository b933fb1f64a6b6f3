"""A real Kubernetes control plane on loopback: etcd, the API server and controllers. Pods stay Pending."""

from __future__ import annotations

import json
import secrets
import socket
import ssl
import subprocess
import time
import urllib.request
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Callable, Dict, List, Optional, TypeVar

Object = Dict[str, Any]
T = TypeVar("T")
HOST = "127.0.0.1"
#: The API group of each resource that is not in the core group.
GROUPS = {
    "statefulsets": "apis/apps/v1",
    "cronjobs": "apis/batch/v1",
    "jobs": "apis/batch/v1",
    "networkpolicies": "apis/networking.k8s.io/v1",
}


def free_ports(count: int) -> List[int]:
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server((HOST, 0))).getsockname()[1] for _ in range(count)]


class ApiServer:
    """Keeps its files in `folder`. `close` ends the processes, also after `start` has failed."""

    def __init__(self, folder: Path) -> None:
        self.kubeconfig = folder / "kubeconfig"
        self._folder, self._token, self._url = folder, secrets.token_hex(16), ""
        self._processes: Dict[str, subprocess.Popen[bytes]] = {}

    def start(self) -> None:
        key, certificate, tokens = (self._folder / name for name in ("key.pem", "certificate.pem", "tokens.csv"))
        request = f"req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=test -addext subjectAltName=IP:{HOST}".split()
        subprocess.run(["openssl", *request, "-keyout", key, "-out", certificate], check=True, capture_output=True)
        tokens.write_text(f"{self._token},admin,admin,system:masters\n", encoding="utf-8")
        client, peer, port = free_ports(3)
        self._url, etcd, etcd_peer = f"https://{HOST}:{port}", f"http://{HOST}:{client}", f"http://{HOST}:{peer}"
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=certificate))
        self._opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": {"server": self._url, "certificate-authority": str(certificate)}}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.kubeconfig.write_text(json.dumps(config), encoding="utf-8")
        self._run(
            "etcd",
            f"--data-dir={self._folder / 'etcd'}",
            f"--listen-client-urls={etcd}",
            f"--advertise-client-urls={etcd}",
            f"--listen-peer-urls={etcd_peer}",
            f"--initial-advertise-peer-urls={etcd_peer}",
            f"--initial-cluster=default={etcd_peer}",
        )
        self._run(
            "kube-apiserver",
            f"--etcd-servers={etcd}",
            f"--bind-address={HOST}",
            f"--advertise-address={HOST}",
            f"--secure-port={port}",
            # The reconciler refuses a loopback address.
            "--endpoint-reconciler-type=none",
            f"--tls-cert-file={certificate}",
            f"--tls-private-key-file={key}",
            f"--token-auth-file={tokens}",
            "--authorization-mode=RBAC",
            f"--service-account-issuer={self._url}",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-cluster-ip-range=10.96.0.0/16",
        )
        self.wait("the API server is not ready", self._is_ready, within=180)
        self._run(
            "kube-controller-manager",
            f"--kubeconfig={self.kubeconfig}",
            "--controllers=serviceaccount,statefulset,cronjob,job",
            "--leader-elect=false",
            "--secure-port=0",
        )

    def close(self) -> None:
        for process in reversed(self._processes.values()):
            process.kill()
            process.wait()

    def call(self, method: str, path: str, body: Optional[Object] = None) -> Any:
        """Sends a request; a PATCH is a JSON merge patch."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        with self._opener.open(
            urllib.request.Request(f"{self._url}/{path}", data, headers, method=method), timeout=30
        ) as answer:
            return json.load(answer) if "json" in answer.headers["Content-Type"] else answer.read()

    def wait(self, otherwise: str, find: Callable[[], Optional[T]], within: float = 90) -> T:
        """Polls until `find` returns something."""
        end = time.monotonic() + within
        while True:
            found = find()
            if found:
                return found
            if time.monotonic() > end or any(process.poll() is not None for process in self._processes.values()):
                logs = [f"== {name}\n{(self._folder / f'{name}.log').read_text()[-2000:]}" for name in self._processes]
                raise AssertionError("\n".join([otherwise, *logs]))
            time.sleep(0.2)

    def _is_ready(self) -> bool:
        try:
            return bool(self.call("GET", "readyz"))
        except OSError:
            return False

    def _run(self, program: str, *flags: str) -> None:
        with open(self._folder / f"{program}.log", "wb") as log:
            self._processes[program] = subprocess.Popen([program, *flags], stdout=log, stderr=subprocess.STDOUT)


class Namespace:
    """A new namespace that enforces the Pod Security level `restricted`."""

    def __init__(self, server: ApiServer) -> None:
        self.server, self.name = server, f"test-{secrets.token_hex(4)}"
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        server.call("POST", "api/v1/namespaces", {"metadata": {"name": self.name, "labels": labels}})
        server.wait("the namespace gets no service account", lambda: self.list("serviceaccounts"))

    def call(self, method: str, path: str, body: Optional[Object] = None) -> Any:
        """`path` starts with the resource, as `secrets/hstream`."""
        group = GROUPS.get(path.partition("/")[0], "api/v1")
        return self.server.call(method, f"{group}/namespaces/{self.name}/{path}", body)

    def list(self, resource: str) -> Dict[str, Object]:
        return {each["metadata"]["name"]: each for each in self.call("GET", resource)["items"]}
