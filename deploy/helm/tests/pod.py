"""Runs a pod from its spec, as a kubelet does."""

from __future__ import annotations

import re
import shutil
import tempfile
import time
from base64 import b64decode
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Callable, Dict, List

import probe
from container import Container, ContainerSpec, Mount

Object = Dict[str, Any]
#: Looks up an object by kind and name.
Find = Callable[[str, str], Object]


@dataclass
class Machine:
    """The host resources that all pods share."""

    #: Programs of every image.
    programs: Dict[str, Path]
    #: Additional files of some images.
    images: Dict[str, List[Mount]] = field(default_factory=dict)
    resolver: str = ""
    #: Service link environment variables.
    links: Dict[str, str] = field(default_factory=dict)
    #: How much shorter the DNS cache and the initial delays of probes are than in a real cluster.
    speed: float = 15


class Pod:
    """Volumes are folders below `folder`; those of claims are in `claims` and outlive the pod."""

    def __init__(self, pod: Object, address: str, find: Find, folder: Path, claims: Path, machine: Machine) -> None:
        self.name, self.address, self.spec = pod["metadata"]["name"], address, pod["spec"]
        self.labels: Dict[str, str] = pod["metadata"]["labels"]
        self._pod, self._find, self._folder, self._machine = pod, find, folder, machine
        self._claims = claims
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        self._volumes = {each["name"]: self._volume(each) for each in self.spec.get("volumes", [])}
        for first in self.spec.get("initContainers", []):
            started = self._start(first)
            assert started.wait(60) == 0, started.text()
        (only,) = self.spec["containers"]
        self._description = only
        self._ports = {port["name"]: port["containerPort"] for port in only.get("ports", [])}
        self._has_started = "startupProbe" not in only
        self.container = self._start(only)
        self._started = time.monotonic()

    def passes(self, which: str) -> bool:
        """Runs the named probe. An undefined probe passes."""
        described = self._description.get(which)
        return described is None or probe.succeeds(described, self.address, self._ports)

    def is_ready(self) -> bool:
        """Whether the pod is ready. The startup probe must have passed once."""
        delay = self._description.get("startupProbe", {}).get("initialDelaySeconds", 0)
        if not self._has_started and time.monotonic() - self._started < delay / self._machine.speed:
            return False
        self._has_started = self._has_started or self.passes("startupProbe")
        return self._has_started and self.passes("readinessProbe")

    def says(self, text: str) -> bool:
        """Whether the pod's log contains the text."""
        return text in self.container.text()

    def stop(self) -> int:
        """Runs the preStop hook, sends SIGTERM and waits for the grace period. Returns the exit code."""
        hook = self._description.get("lifecycle", {}).get("preStop")
        if hook:
            self.container.execute(hook["exec"]["command"])
        return self.container.terminate(self.spec.get("terminationGracePeriodSeconds", 30))

    def update_secrets(self) -> None:
        """Gives the mounted Secrets their current contents."""
        for volume in self.spec["volumes"]:
            if "secret" in volume:
                self._volume(volume)

    def _start(self, container: Object) -> Container:
        security = {**self.spec.get("securityContext", {}), **container.get("securityContext", {})}
        user = security.get("runAsUser", 0)
        assert user or not security.get("runAsNonRoot"), "the kubelet refuses root where runAsNonRoot is set"
        # As if something had switched enableServiceLinks on again: that must do no harm.
        links = self._machine.links
        environment = {**links, **environment_of(container, self._pod["metadata"], self.address, self._find)}
        words = container["command"] + container.get("args", [])
        return Container(
            ContainerSpec(
                name=f"{self.name}-{container['name']}",
                network=self.name,
                command=[expand(word, environment) for word in words],
                environment=environment,
                programs=self._machine.programs,
                files={
                    "/etc/resolv.conf": self._machine.resolver,
                    "/etc/hosts": f"127.0.0.1 localhost\n{self.address} {self.name}\n",
                },
                mounts=[self._mount(mount) for mount in container.get("volumeMounts", [])]
                + self._machine.images.get(container["image"], []),
                user=user,
                read_only=security.get("readOnlyRootFilesystem", False),
            ),
            self._folder.parent,
        )

    def _mount(self, mount: Object) -> Mount:
        source = self._volumes[mount["name"]]
        if "subPath" in mount:
            source = source / mount["subPath"]
        volume = next(each for each in self.spec["volumes"] if each["name"] == mount["name"])
        read_only = mount.get("readOnly", False) or "configMap" in volume or "secret" in volume
        return Mount(source, mount["mountPath"], read_only)

    def _volume(self, volume: Object) -> Path:
        group = self.spec.get("securityContext", {}).get("fsGroup", 0)
        folder = self._folder / volume["name"]
        if "persistentVolumeClaim" in volume:
            folder = self._claims / volume["persistentVolumeClaim"]["claimName"]
        folder.mkdir(parents=True, exist_ok=True)
        if "configMap" in volume:
            contents = {k: v.encode() for k, v in self._find("ConfigMap", volume["configMap"]["name"])["data"].items()}
            _fill(folder, contents, volume["configMap"].get("items"), 0o644, group)
        elif "secret" in volume:
            data = self._find("Secret", volume["secret"]["secretName"])["data"]
            contents = {key: b64decode(value) for key, value in data.items()}
            _fill(folder, contents, volume["secret"].get("items"), volume["secret"].get("defaultMode", 0o644), group)
        else:
            # A new disk belongs to root and has this folder on it; the group may write.
            if "persistentVolumeClaim" in volume:
                (folder / "lost+found").mkdir(mode=0o700, exist_ok=True)
            shutil.chown(folder, 0, group)
            folder.chmod(0o2775 if "persistentVolumeClaim" in volume else 0o2777)
        return folder


def _fill(folder: Path, contents: Dict[str, bytes], items: Any, mode: int, group: int) -> None:
    """Replaces all files at once: they are links through `..data`, which is a link to the current version."""
    version = Path(tempfile.mkdtemp(prefix="..", dir=folder))
    version.chmod(0o755)
    for item in items or [{"key": key, "path": key} for key in contents]:
        file = version / item["path"]
        file.write_bytes(contents[item["key"]])
        shutil.chown(file, 0, group)
        file.chmod(mode | (0o440 if group else 0))
        if not (folder / item["path"]).is_symlink():
            (folder / item["path"]).symlink_to(f"..data/{item['path']}")
    (folder / "..next").symlink_to(version.name)
    (folder / "..next").replace(folder / "..data")


def environment_of(container: Object, metadata: Object, address: str, find: Find) -> Dict[str, str]:
    """Returns the variables of a container in the pod with this metadata and IP address."""
    environment: Dict[str, str] = {}
    for variable in container.get("env", []):
        source = variable.get("valueFrom", {})
        if "fieldRef" in source:
            value = _field(source["fieldRef"]["fieldPath"], metadata, address)
        elif "secretKeyRef" in source:
            secret = find("Secret", source["secretKeyRef"]["name"])
            value = b64decode(secret["data"][source["secretKeyRef"]["key"]]).decode()
        else:
            value = expand(variable.get("value", ""), environment)
        environment[variable["name"]] = value
    return environment


def _field(path: str, metadata: Object, address: str) -> str:
    if path == "status.podIP":
        return address
    label = re.fullmatch(r"metadata\.labels\['(.+)'\]", path)
    return metadata["labels"][label[1]] if label else metadata[path.split(".")[1]]


def expand(text: str, environment: Dict[str, str]) -> str:
    """Expands $(NAME). $$(NAME) becomes $(NAME), and unknown variables stay unchanged."""

    def value(found: "re.Match[str]") -> str:
        return found[0][1:] if found[0].startswith("$$") else environment.get(found[1], found[0])

    return re.sub(r"\$?\$\(([A-Za-z_][A-Za-z0-9_]*)\)", value, text)


def service_links(services: List[Object]) -> Dict[str, str]:
    """The Service link variables that Kubernetes gives every pod by default."""
    links = {}
    for service in services:
        if service["spec"].get("clusterIP") == "None":
            continue
        name = service["metadata"]["name"].upper().replace("-", "_")
        port = service["spec"]["ports"][0]["port"]
        url = f"tcp://10.96.12.7:{port}"
        links.update({f"{name}_SERVICE_HOST": "10.96.12.7", f"{name}_SERVICE_PORT": str(port), f"{name}_PORT": url})
        links.update({f"{name}_PORT_{port}_TCP": url, f"{name}_PORT_{port}_TCP_PROTO": "tcp"})
    return links
