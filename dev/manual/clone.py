"""A new clone of the repository, and the environment of a new user."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
#: Outside this repository, whose workspace and package.json would count. The path stays, and so does what cargo built.
SCRATCH = Path(tempfile.gettempdir()) / f"hstream-manual-{os.getuid()}"
CLONE = SCRATCH / "hstreamdb"
HOME = SCRATCH / "home"
#: In a shared folder, cargo would reuse the clone's crates for this tree, although they contain the clone's paths.
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).absolute() / "manual"

#: What `make setup`, `make dist` and cargo leave in the clone. It stays for the next page.
_BUILT = ["/.setup", "/dist", "/target", "/bindings-node/node_modules", "/bindings-erlang/_build"]
#: Variables that the package registries of a machine need, and the one that chooses long tests.
_KEPT = re.compile(r"HSTREAM_TEST_FULL|\w+_PROXY|PIP_\w+|NPM_CONFIG_\w+|\w*(SSL|CA)_\w+|LANG|TERM", re.IGNORECASE)
#: Turns optimisation off, so that builds end sooner. The profiles `quick` and `pip` inherit these settings.
_UNOPTIMISED = {
    "CARGO_PROFILE_RELEASE_LTO": "off",
    "CARGO_PROFILE_RELEASE_OPT_LEVEL": "0",
    "CARGO_PROFILE_RELEASE_CODEGEN_UNITS": "256",
}


def prepare(*, anew: bool) -> None:
    """Clones what is committed, or brings the clone of an earlier run up to date."""
    if anew or not CLONE.exists():
        shutil.rmtree(SCRATCH, ignore_errors=True)
        _git("clone", "--quiet", "--no-local", ROOT, CLONE)
        TARGET.mkdir(parents=True, exist_ok=True)
        (CLONE / "target").symlink_to(TARGET)
    _git("-C", CLONE, "fetch", "--quiet", "origin", "HEAD")
    _git("-C", CLONE, "checkout", "--quiet", "--force", "-B", "main", "FETCH_HEAD")
    shutil.rmtree(HOME, ignore_errors=True)
    for settings in (".npmrc", ".config/pip", ".pip"):
        if (Path.home() / settings).exists():
            (HOME / settings).parent.mkdir(parents=True, exist_ok=True)
            (HOME / settings).symlink_to(Path.home() / settings)


def clean() -> None:
    """Removes what the last page has left in the clone."""
    _git("-C", CLONE, "clean", "-fdxq", *(f"--exclude={built}" for built in _BUILT))


def environment() -> dict[str, str]:
    """A plain ``PATH``, and of this machine only cargo and what the registries need."""
    own = Path.home()
    cargo = os.environ.get("CARGO_HOME", str(own / ".cargo"))
    return {
        "PIP_CACHE_DIR": str(own / ".cache/pip"),
        "npm_config_cache": str(own / ".npm"),
        **{name: value for name, value in os.environ.items() if _KEPT.fullmatch(name)},
        "HOME": str(HOME),
        "PATH": f"{HOME}/.local/bin:/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin:{cargo}/bin",
        "CARGO_HOME": cargo,
        "RUSTUP_HOME": os.environ.get("RUSTUP_HOME", str(own / ".rustup")),
        "CARGO_TARGET_DIR": str(TARGET),
        **({} if os.environ.get("HSTREAM_TEST_FULL") else _UNOPTIMISED),
        # Servers take free ports.
        "HSTREAM_PORT": "0",
        "HSTREAM_INTERNAL_PORT": "0",
        "HSTREAM_HTTP_PORT": "0",
        # Python's web server must print its first line at once, also into a file.
        "PYTHONUNBUFFERED": "1",
    }


def _git(*arguments: str | Path) -> None:
    subprocess.run(["git", *arguments], check=True, stdout=subprocess.DEVNULL)
