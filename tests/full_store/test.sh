#!/usr/bin/env bash
# Fills small stores and works them off, and ends with the line `full store: N passed, N failed, N skipped`.
#
# It builds nothing: dev/test.sh builds the server, the CLI and the connectors first. `--help` lists the arguments.
set -euo pipefail
cd "$(dirname "$0")/../.."
export PYTHONPATH=tests/sql
# The embedded store needs a small file system, which is mounted in a private namespace.
private=(unshare --map-root-user --mount)
if "${private[@]}" true 2>/dev/null; then
    exec "${private[@]}" .setup/py/bin/python -B tests/full_store --may-mount "$@"
fi
exec .setup/py/bin/python -B tests/full_store "$@"
