"""The folder, environment, servers and processes of one run of a guide."""

from __future__ import annotations

import os
import shlex
from contextlib import ExitStack
from pathlib import Path
from typing import Sequence

import database
from ports import Ports
from postgres import program
from process import Process, wait_until
from server import BINARY, ROOT

#: The variables that a guide's commands inherit. Proxies and the developer's own HSTREAM_ settings are left out.
_INHERITED = ("LD_LIBRARY_PATH", "TMPDIR")
#: Erlang logs to stderr, as the other languages do.
_ERLANG_LOG = "-kernel logger [{handler,default,logger_std_h,#{config=>#{type=>standard_error}}}]"


def link_node_modules(folder: Path) -> None:
    """Lets programs below `folder` import the client and its development dependencies."""
    modules = folder / "node_modules"
    modules.mkdir()
    (modules / "hstreamdb").symlink_to(ROOT / "bindings-node")
    for package in (ROOT / "bindings-node/node_modules").iterdir():
        if package.name != "hstreamdb":
            (modules / package.name).symlink_to(package)


class Workspace(ExitStack):
    """Commands start in the new folder `work`. Leaving the context ends every process."""

    def __init__(self, folder: Path, ports: Ports, language: str) -> None:
        super().__init__()
        self.folder = folder
        self._ports = ports
        self._count = 0
        (folder / "work").mkdir(parents=True)
        tools = [Path(__file__).resolve().with_name("bin"), BINARY.parent, ROOT / ".setup/python/bin"]
        tools += [ROOT / ".setup/guides/bin", ROOT / ".setup/bin", ROOT / ".setup/py/bin"]
        self.environment = {name: os.environ[name] for name in _INHERITED if name in os.environ} | {
            "PATH": os.pathsep.join([*map(str, tools), os.environ["PATH"]]),
            "PWD": str(folder / "work"),
            "HOME": str(folder),
            "LANG": "C.UTF-8",
            "TZ": "UTC",
            "NO_COLOR": "1",
            "PYTHONUNBUFFERED": "1",
            "PYTHONPATH": f"{folder / 'work'}:{ROOT / '.setup/guides'}",
            "ERL_FLAGS": f"{os.environ.get('ERL_FLAGS', '+sbwt none')} {_ERLANG_LOG}",
            "ERL_LIBS": str(ROOT / "bindings-erlang/_build/default/lib"),
            "GUIDE_LANGUAGE": language,
            "REPOSITORY": str(ROOT),
            "HSTREAM_SERVER_BINARY": str(BINARY),
            "HSTREAM_CONFIG": str(folder / "contexts.json"),
            "HSTREAM_PORT": str(ports[6570]),
            "HSTREAM_INTERNAL_PORT": str(ports[6571]),
            "HSTREAM_HTTP_PORT": str(ports[6572]),
            "HSTREAM_URL": f"hstream://127.0.0.1:{ports[6570]}",
            "UVICORN_PORT": str(ports[8000]),
            "PGHOST": "127.0.0.1",
            "PGPORT": str(ports[5432]),
            "PGUSER": "postgres",
        }

    @property
    def current(self) -> Path:
        return Path(self.environment["PWD"])

    def start_postgresql(self) -> None:
        port = self._ports[5432] = self.enter_context(database.started("fsync=off")).port
        self.environment["PGPORT"] = str(port)
        self.environment["PATH"] = f"{program('psql').parent}:{self.environment['PATH']}"

    def allow_pip(self) -> None:
        """A new virtual environment must not see the packages of the other guides."""
        del self.environment["PYTHONPATH"]
        self.environment |= {name: value for name, value in os.environ.items() if name.startswith("PIP_")}
        self.environment["PIP_NO_COMPILE"] = "0"  # pip's spelling of --no-compile

    def start_server(self) -> None:
        server = self.start([BINARY, "--no-sync"])
        wait_until(lambda: "Cluster is ready!" in server.output or server.status is not None)
        if "Cluster is ready!" not in server.output:
            raise RuntimeError(f"the server did not start:\n{server.output}")

    def start(self, command: Sequence[str | Path], *, is_program: bool = False, terminal: bool = False) -> Process:
        self._count += 1
        errors = self.folder / f"stderr-{self._count}" if is_program else None
        process = Process(command, self.current, self.environment, errors=errors, terminal=terminal)
        self.callback(process.stop)
        return process

    def start_shell(self, script: str, *, terminal: bool) -> Process:
        """The script saves its variables and its folder when it exits; `keep_variables` passes them on."""
        saved, failed = self.folder / "variables", self.folder / "failed"
        saved.unlink(missing_ok=True)
        failed.unlink(missing_ok=True)
        save = shlex.quote(f"env -0 >{shlex.quote(str(saved))}")
        note = shlex.quote(f'echo "in line $LINENO of the step: $BASH_COMMAND" >{shlex.quote(str(failed))}')
        script = f"trap {save} EXIT; trap {note} ERR; {script}"
        return self.start(["bash", "-aeo", "pipefail", "-c", script], terminal=terminal)

    def failed_command(self) -> str:
        failed = self.folder / "failed"
        return failed.read_text() if failed.exists() else ""

    def keep_variables(self) -> None:
        saved = self.folder / "variables"
        if saved.exists():
            pairs = (entry.partition("=") for entry in saved.read_text().split("\0") if entry)
            self.environment = {name: value for name, _, value in pairs if name != "SHLVL"}
