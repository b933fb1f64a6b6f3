"""Runs a process like a container: as PID 1, with its own root, few privileges and a pod's network."""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from typing import Dict, List, Optional

#: The PATH that images set.
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@dataclass
class Mount:
    """A host file or folder and its path in the container."""

    source: Path
    target: str
    read_only: bool = False


@dataclass
class ContainerSpec:
    """The command, network and environment of a container."""

    name: str
    command: List[str]
    network: str
    environment: Dict[str, str] = field(default_factory=dict)
    #: Programs of the image. All other files come from the host.
    programs: Dict[str, Path] = field(default_factory=dict)
    #: Small files of the image or of Kubernetes.
    files: Dict[str, str] = field(default_factory=dict)
    mounts: List[Mount] = field(default_factory=list)
    user: int = 0
    read_only: bool = False


class Container:
    """A started container. Its log is a file; it ends with this process."""

    def __init__(self, spec: ContainerSpec, folder: Path) -> None:
        self.spec = spec
        self.log = folder / f"{spec.name}.log"
        script = folder / f"{spec.name}.sh"
        script.write_text(_script(spec), encoding="utf-8")
        with open(self.log, "ab") as log:
            # An earlier container of this name may have written there.
            self._begin = log.tell()
            self._process = subprocess.Popen(
                ["nsenter", f"--net=/run/netns/{spec.network}"]
                + ["unshare", "--mount", "--pid", "--fork", "--kill-child", "bash", str(script)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                env={"PATH": PATH, "HOME": "/", **spec.environment},
            )

    @property
    def exit_code(self) -> Optional[int]:
        """None while it runs."""
        return self._process.poll()

    def terminate(self, within: float) -> int:
        """Sends SIGTERM and waits, as a kubelet does. Returns the exit code."""
        self._signal(signal.SIGTERM)
        return self.wait(within)

    def wait(self, within: float) -> int:
        """Waits for the container to exit and returns the exit code."""
        try:
            return self._process.wait(within)
        except subprocess.TimeoutExpired:
            self.kill()
            raise AssertionError(f"{self.spec.name} still ran after {within} s:\n{self.tail()}") from None

    def kill(self) -> None:
        """Kills all processes of the container."""
        self._signal(signal.SIGKILL)
        self._process.wait()

    def text(self) -> str:
        """Returns the container's output since it started."""
        return self.log.read_bytes()[self._begin :].decode(errors="replace")

    def tail(self, lines: int = 30) -> str:
        return "\n".join(self.text().splitlines()[-lines:])

    def execute(self, command: List[str]) -> None:
        """Runs another command in the container, which must succeed."""
        (first,) = self._first_process()
        user = [f"--setuid={self.spec.user}", f"--setgid={self.spec.user}"]
        enter = ["nsenter", f"--target={first}", "--mount", "--pid", "--net", "--root", "--wd", *user]
        subprocess.run(enter + command, env={"PATH": PATH, **self.spec.environment}, check=True, timeout=60)

    def _signal(self, number: signal.Signals) -> None:
        for first in self._first_process():
            os.kill(int(first), number)

    def _first_process(self) -> List[str]:
        """Its id, unless it has ended. It is the only child of `unshare`, which passes no signals on."""
        return Path(f"/proc/{self._process.pid}/task/{self._process.pid}/children").read_text().split()


def _script(spec: ContainerSpec) -> str:
    """Builds the root file system and runs the command in it. The mounts end with the process."""
    lines = [
        "set -euo pipefail",
        "base=$(mktemp -d)",
        'mount -t tmpfs tmpfs "$base"',
        'root=$base/root; mkdir "$base"/{upper,work,root}',
        'mount -t overlay overlay -o "lowerdir=/,upperdir=$base/upper,workdir=$base/work" "$root"',
        'mount -t proc proc "$root/proc"',
        'mount --rbind /dev "$root/dev"',
    ]
    for target, text in spec.files.items():
        lines += [f'mkdir -p "$root"{shlex.quote(os.path.dirname(target))}', f'rm -f "$root"{shlex.quote(target)}']
        lines += [f'printf %s {shlex.quote(text)} >"$root"{shlex.quote(target)}']
    programs = [Mount(path, f"/usr/local/bin/{name}", True) for name, path in spec.programs.items()]
    # Outer folders first.
    for mount in programs + sorted(spec.mounts, key=lambda mount: mount.target):
        target = f'"$root"{shlex.quote(mount.target)}'
        if mount.source.is_dir():
            lines.append(f"mkdir -p {target}")
        else:
            lines.append(
                f'mkdir -p "$root"{shlex.quote(os.path.dirname(mount.target))}; [ -e {target} ] || touch {target}'
            )
        lines.append(f"mount --bind {shlex.quote(str(mount.source))} {target}")
        if mount.read_only:
            lines.append(f"mount -o remount,bind,ro {target}")
    if spec.read_only:
        lines.append('mount -o remount,ro "$root"')
    become = ""
    if spec.user:
        become = f"setpriv --reuid {spec.user} --regid {spec.user} --clear-groups"
        become += " --no-new-privs --bounding-set=-all --inh-caps=-all "
    lines.append(f'exec chroot "$root" {become}{shlex.join(spec.command)}')
    return "\n".join(lines) + "\n"
