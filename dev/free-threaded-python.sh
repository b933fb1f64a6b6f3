#!/usr/bin/env bash
# Creates the virtual environment .setup/free-threaded/env with free-threaded Python 3.14.
#
# The interpreter is python3.14t from PATH, or else conda-forge's. rattler, a library on PyPI, installs that without conda or micromamba.
set -euo pipefail
cd "$(dirname "$0")/.."
folder=$PWD/.setup/free-threaded
if "$folder/env/bin/python" -c 'import pip' 2>/dev/null; then
    exit
fi
rm -rf "$folder"
python=python3.14t
if ! "$python" -c 'import ensurepip, venv' 2>/dev/null; then
    python=$folder/conda/bin/python3
    python3 -m venv "$folder/installer"
    "$folder/installer/bin/pip" install -q --disable-pip-version-check --only-binary :all: 'py-rattler>=0.28,<0.29'
    "$folder/installer/bin/python" - "$folder/conda" <<'END'
import asyncio, os, sys, rattler

async def install():
    system = rattler.VirtualPackage.detect()
    packages = await rattler.solve(["conda-forge"], ["python-freethreading=3.14"], virtual_packages=system)
    await rattler.install(packages, sys.argv[1], show_progress=False)

asyncio.run(install())
# A thread of rattler can crash the interpreter while that shuts down.
os._exit(0)
END
    rm -r "$folder/installer"
fi
"$python" -m venv "$folder/env"
