#!/usr/bin/env bash
# Installs the Python packages that the guides import, apart from the environment of the other suites.
set -euo pipefail
cd "$(dirname "$0")/../.."
python=.setup/python/bin/python
wanted=$("$python" --version && cat tests/guides/requirements.txt)
[ "$wanted" != "$(cat .setup/guides/installed 2>/dev/null)" ] || exit 0
rm -rf .setup/guides
"$python" -m pip install -q --disable-pip-version-check --only-binary :all: --target .setup/guides -r tests/guides/requirements.txt
echo "$wanted" >.setup/guides/installed
