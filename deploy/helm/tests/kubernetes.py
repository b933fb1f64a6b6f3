"""Simulates the part of Kubernetes that the chart needs: it starts pods and gives them addresses and DNS names."""

from __future__ import annotations

import copy
import shutil
import time
from base64 import b64encode
from pathlib import Path
from typing import Any, Callable, Dict, List

from container import Mount
from names import Answer, Names
from network import MACHINE, Network
from pod import Machine, Pod, service_links

Object = Dict[str, Any]
DOMAIN = "svc.cluster.local"


def secret(name: str, **data: bytes) -> Object:
    """Builds a Secret. An underscore in a key stands for a dot."""
    encoded = {key.replace("_", "."): b64encode(value).decode() for key, value in data.items()}
    return {"kind": "Secret", "metadata": {"name": name}, "data": encoded}


class Kubernetes:
    """A one-machine cluster without resource limits. `close` stops all pods."""

    def __init__(self, network: Network, folder: Path, machine: Machine, namespace: str = "prod") -> None:
        self.pods: Dict[str, Pod] = {}
        self._objects: List[Object] = []
        self._network, self._folder, self._namespace, self._machine = network, folder, namespace, machine
        search = f"{namespace}.{DOMAIN} {DOMAIN} cluster.local"
        machine.resolver = f"nameserver {MACHINE}\nsearch {search}\noptions ndots:5\n"
        self._names = Names(MACHINE, self._look_up, lambda: machine.speed)

    def use_real_times(self) -> None:
        """Caches names and delays probes for as long as a real cluster does."""
        self._machine.speed = 1

    def apply(self, objects: List[Object]) -> None:
        """Stores objects, replacing those of the same kind and name. Starts nothing."""
        # The chart keeps an existing Secret (see test_upgrade.py), but cannot look it up without an API server.
        known = {each["metadata"]["name"] for each in self._objects if each["kind"] == "Secret"}
        objects = [each for each in objects if each["kind"] != "Secret" or each["metadata"]["name"] not in known]
        new = {(each["kind"], each["metadata"]["name"]) for each in objects}
        kept = [each for each in self._objects if (each["kind"], each["metadata"]["name"]) not in new]
        self._objects = kept + objects
        self._machine.links = service_links([each for each in self._objects if each["kind"] == "Service"])

    def update_secret(self, new: Object) -> None:
        """Changes a Secret, also in the running pods that have mounted it."""
        self.find("Secret", new["metadata"]["name"])["data"] = new["data"]
        for pod in self.pods.values():
            pod.update_secrets()

    def find(self, kind: str, name: str) -> Object:
        (found,) = (each for each in self._objects if each["kind"] == kind and each["metadata"]["name"] == name)
        return found

    def start(self, name: str) -> Pod:
        """Starts the pod with this name, either a standalone Pod or one of a StatefulSet."""
        alone = [each for each in self._objects if each["kind"] == "Pod" and each["metadata"]["name"] == name]
        described = alone[0] if alone else self._of_set(name)
        address = self._network.add(name)
        claims = self._folder / "claims"
        pod = Pod(described, address, self.find, self._folder / name, claims, self._machine)
        self.pods[name] = pod
        return pod

    def start_all(self) -> None:
        """Starts the pods of every StatefulSet, all at the same time, as podManagementPolicy says."""
        for each in [each for each in self._objects if each["kind"] == "StatefulSet"]:
            assert each["spec"]["podManagementPolicy"] == "Parallel"
            for number in range(each["spec"]["replicas"]):
                self.start(f"{each['metadata']['name']}-{number}")

    def add_image(self, image: str, contents: List[Mount]) -> None:
        """Adds files and folders to the containers of this image."""
        self._machine.images[image] = contents

    def run(self, name: str, command: List[str], ends_with: int = 0) -> str:
        """Runs a command in a new pod, checks its exit code and returns its output."""
        container = {"name": "only", "image": "any", "command": command}
        self.apply([{"kind": "Pod", "metadata": {"name": name, "labels": {}}, "spec": {"containers": [container]}}])
        return self.finish(name, ends_with)

    def finish(self, name: str, ends_with: int = 0) -> str:
        """Runs a pod to completion and returns its output."""
        started = self.start(name).container
        code = started.wait(60)
        del self.pods[name]
        self._network.remove(name)
        assert code == ends_with, f"{name} ended with {code}:\n{started.text()}"
        return started.text()

    def stop(self, name: str) -> int:
        """Stops and removes a pod. Returns the exit code."""
        code = self.pods[name].stop()
        del self.pods[name]
        self._network.remove(name)
        return code

    def kill(self, name: str) -> None:
        """Kills a pod without a graceful shutdown."""
        self.pods.pop(name).container.kill()
        self._network.remove(name)

    def lose(self, name: str) -> None:
        """Ends a pod whose machine and disk are gone; its claims get new volumes."""
        self.kill(name)
        for claim in (self._folder / "claims").glob(f"*-{name}"):
            shutil.rmtree(claim)

    def replace(self, name: str) -> None:
        """Stops a pod gracefully and restarts it at another address."""
        code = self.stop(name)
        assert code == 0, f"{name} ended with {code}"
        self.start(name)

    def await_ready(self, *names: str, within: float = 60) -> None:
        """Waits until these pods, or all pods, are ready. Fails if one exits."""
        for name in names or list(self.pods):
            self.wait(f"{name} is not ready", self.pods[name].is_ready, within)

    def wait(self, otherwise: str, condition: Callable[[], bool], within: float = 60) -> None:
        """Polls until the condition holds."""
        end = time.monotonic() + within
        while not condition():
            ended = [name for name, pod in self.pods.items() if pod.container.exit_code is not None]
            if ended or time.monotonic() > end:
                logs = "\n".join(f"== {name}\n{pod.container.tail()}" for name, pod in self.pods.items())
                raise AssertionError(
                    f"{otherwise}{' and has ended: ' + ended[0] if ended else ''} after {within} s\n{logs}"
                )
            time.sleep(0.1)

    def close(self) -> None:
        for name in list(self.pods):
            self.kill(name)
        self._names.close()

    def _of_set(self, name: str) -> Object:
        of, _, number = name.rpartition("-")
        described = self.find("StatefulSet", of)["spec"]
        pod: Object = copy.deepcopy(described["template"])
        pod["metadata"].update(name=name, namespace=self._namespace)
        pod["metadata"]["labels"].update(
            {"apps.kubernetes.io/pod-index": number, "statefulset.kubernetes.io/pod-name": name}
        )
        pod["spec"].update(hostname=name, subdomain=described["serviceName"])
        volumes = pod["spec"].setdefault("volumes", [])
        for claim in described.get("volumeClaimTemplates", []):
            volume = claim["metadata"]["name"]
            volumes.append({"name": volume, "persistentVolumeClaim": {"claimName": f"{volume}-{name}"}})
        return pod

    def _look_up(self, name: str) -> Answer:
        """Resolves a name to the addresses of the pods that its Service selects."""
        end = f".{self._namespace}.{DOMAIN}"
        *host, service = name[: -len(end)].split(".") if name.endswith(end) else [""]
        described = [e["spec"] for e in self._objects if e["kind"] == "Service" and e["metadata"]["name"] == service]
        if not described:
            return True, None
        (spec,) = described
        has_address = spec.get("clusterIP") != "None"
        if host and has_address:
            return True, None
        chosen = [
            pod.address
            for pod in list(self.pods.values())
            if spec["selector"].items() <= pod.labels.items()
            and (not host or (host == [pod.name] and pod.spec.get("subdomain") == service))
            and (spec.get("publishNotReadyAddresses") or pod.is_ready())
        ]
        # The address of a Service stays, and what is behind it changes at once; pods stand in for it here.
        return (False, chosen) if has_address else (True, chosen or None)
