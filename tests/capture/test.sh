#!/usr/bin/env bash
# Runs the quick start and the histories of change capture, and ends with the line `capture: N passed, N failed`.
#
# It builds nothing: dev/test.sh builds the server, the CLI and the connectors first.
set -euo pipefail
cd "$(dirname "$0")/../.."
PYTHONPATH=tests/sql:dev/manual exec .setup/py/bin/python -B tests/capture
