#!/usr/bin/env bash
# Creates the virtual environment .setup/published/ours and prints its interpreter. It has our wheel instead of the upstream
# client, plus the upstream stubs and grpcio, as a migrated program would.
set -euo pipefail
cd "$(dirname "$0")/../../.."
tests/compat/python/environment.sh >/dev/null
compgen -G '.setup/wheel/hstreamdb-*.whl' >/dev/null || bindings-python/wheel.sh >&2
ours=.setup/published/ours
if ! "$ours/bin/python" -c 'import grpc, google.protobuf' 2>/dev/null; then
    rm -rf "$ours"
    python3 -m venv "$ours" >&2
    "$ours/bin/python" -m pip install -q --disable-pip-version-check --no-index --find-links .setup/published/wheels \
        hstreamdb-api grpcio protobuf >&2
fi
"$ours/bin/python" -m pip install -q --disable-pip-version-check --no-index --force-reinstall --no-deps \
    .setup/wheel/hstreamdb-*.whl >&2
echo "$PWD/$ours/bin/python"
