"""Runs the chart's nodes without namespaces: in a temporary folder, and on reserved ports of the loopback interface."""

from __future__ import annotations

import json
import os
import re
import socket
import subprocess
import time
from base64 import b64decode
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Dict, List

import probe
from pod import environment_of, expand
from release import Release

Object = Dict[str, Any]
HOST = "127.0.0.1"


class Loopback:
    """Owns the ports and the processes of one test. `resources` releases them."""

    def __init__(self, folder: Path, resources: ExitStack) -> None:
        self.folder, self._resources = folder, resources

    def reserve_port(self) -> int:
        """Returns a port on which a server can listen, and that no other socket gets by binding to port 0."""
        kept = self._resources.enter_context(socket.socket())
        kept.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        kept.bind((HOST, 0))
        return kept.getsockname()[1]

    def start(self, name: str, command: List[str], environment: Dict[str, str]) -> subprocess.Popen[bytes]:
        with open(self.folder / f"{name}.log", "wb") as log:
            process = subprocess.Popen(
                command, cwd=self.folder, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        self._resources.enter_context(process)
        self._resources.callback(process.kill)
        return process

    def start_nats(self, password: str, tls: Path | None) -> str:
        """Starts one NATS server and returns its address. `tls` is a folder with `tls.crt` and `tls.key`."""
        address, config = f"{HOST}:{self.reserve_port()}", self.folder / "nats.conf"
        login = {"user": "hstream", "password": password}
        settings = {"listen": address, "max_payload": 8 << 20, "jetstream": {"store_dir": "nats"}}
        if tls:
            settings["tls"] = {"cert_file": str(tls / "tls.crt"), "key_file": str(tls / "tls.key")}
        config.write_text(json.dumps({**settings, "authorization": login}), encoding="utf-8")
        self.start("nats", [os.environ["HSTREAM_NATS_SERVER"], "--config", str(config)], {})
        return address


class Node:
    """A pod of the nodes' StatefulSet, with the command, variables and mounted files that the chart gives it."""

    def __init__(self, release: Release, number: int, loopback: Loopback) -> None:
        self.name, self._release, self._loopback = f"{release.name}-{number}", release, loopback
        self._root = loopback.folder / self.name
        self.port, self.internal_port, self._http_port = (loopback.reserve_port() for _ in range(3))
        #: The port for clients outside Kubernetes, if the node has one.
        self.outside_port: int | None = None
        spec = release.find("StatefulSet", release.name)["spec"]["template"]["spec"]
        (container,) = spec["containers"]
        labels = {"apps.kubernetes.io/pod-index": str(number)}
        metadata = {"name": self.name, "namespace": release.namespace, "labels": labels}
        self._environment = environment_of(container, metadata, HOST, release.find)
        self._command = [expand(word, self._environment) for word in container["command"] + container.get("args", [])]
        volumes = {volume["name"]: volume for volume in spec["volumes"]}
        for mount in container["volumeMounts"]:
            self._mount(mount, volumes.get(mount["name"], {}))
        self._config_path = self._root / "etc/hstream/config.yaml"
        self.config: Object = self._below_root(json.loads(self._config_path.read_text(encoding="utf-8")))

    def start(self, nodes: List[Node], store: str) -> None:
        """Replaces the addresses and starts the server. `store` is the login and address of a NATS server."""
        ports = {"port": self.port, "internal-port": self.internal_port, "http-port": self._http_port}
        self.config["hserver"].update({**ports, "bind-address": HOST, "http-address": HOST})
        if "postgres-port" in self.config["hserver"]:
            self.config["hserver"].update({"postgres-port": 0, "postgres-address": HOST})
        self._config_path.write_text(json.dumps(self.config), encoding="utf-8")
        environment = self._below_root(self._environment)
        environment.update(HSTREAM_CONFIG_PATH=str(self._config_path), HSTREAM_ADVERTISED_ADDRESS=HOST)
        if "HSTREAM_STORE" in environment:
            environment["HSTREAM_STORE"] = re.sub(r"(?<=://).*(?=/)", store, environment["HSTREAM_STORE"])
            environment["HSTREAM_SEED_NODES"] = ",".join(f"{HOST}:{node.internal_port}" for node in nodes)
        arguments = [re.sub(r"hstream://[\w.-]+:\d+$", self._outside_address, word) for word in self._arguments()]
        self._process = self._loopback.start(self.name, [os.environ["HSTREAM_SERVER_BINARY"], *arguments], environment)

    def await_ready(self) -> None:
        end = time.monotonic() + 60
        while not self._is_ready():
            assert self._process.poll() is None and time.monotonic() < end, self.log()
            time.sleep(0.05)

    def stop(self) -> int:
        """Sends SIGTERM to the running server and returns its exit code."""
        assert self._process.poll() is None, self.log()
        self._process.terminate()
        return self._process.wait(60)

    def log(self) -> str:
        return (self._loopback.folder / f"{self.name}.log").read_text(encoding="utf-8")

    def _is_ready(self) -> bool:
        return probe.succeeds({"httpGet": {"path": "/readyz", "port": "http"}}, HOST, {"http": self._http_port})

    def _outside_address(self, _: re.Match[str]) -> str:
        self.outside_port = self._loopback.reserve_port()
        return f"hstream://{HOST}:{self.outside_port}"

    def _arguments(self) -> List[str]:
        """Returns the server's arguments. The container may start the server through a shell, which computes them."""
        printer = self._root / "hstream-server"
        printer.write_text('#!/bin/sh\nfor argument; do echo "$argument"; done\n', encoding="utf-8")
        printer.chmod(0o755)
        environment = {**self._environment, "PATH": f"{self._root}:{os.defpath}"}
        return subprocess.check_output(self._command, env=environment, text=True).splitlines()

    def _mount(self, mount: Object, volume: Object) -> None:
        files: Dict[str, bytes] = {}
        source = volume.get("configMap") or volume.get("secret") or {}
        if "configMap" in volume:
            data = self._release.find("ConfigMap", source["name"])["data"]
            files = {key: text.encode() for key, text in data.items()}
        elif "secret" in volume:
            data = self._release.find("Secret", source["secretName"])["data"]
            files = {key: b64decode(text) for key, text in data.items()}
        if "items" in source:
            files = {item["path"]: files[item["key"]] for item in source["items"]}
        folder = self._root / mount["mountPath"].lstrip("/")
        if "subPath" in mount:
            folder, files = folder.parent, {folder.name: files[mount["subPath"]]}
        folder.mkdir(parents=True, exist_ok=True)
        for name, content in files.items():
            (folder / name).write_bytes(content)

    def _below_root(self, value: Any) -> Any:
        """Moves all absolute paths into the node's folder."""
        if isinstance(value, dict):
            return {key: self._below_root(item) for key, item in value.items()}
        if isinstance(value, list):
            return [self._below_root(item) for item in value]
        return f"{self._root}{value}" if isinstance(value, str) and value.startswith("/") else value
