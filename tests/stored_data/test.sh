#!/usr/bin/env bash
# Opens the stored data of every release: `test.sh [test|system|all]`. The last line is `stored-data: N passed, N failed`.
#
# It builds nothing: dev/test.sh builds the server, the connectors and the Python package first.
set -euo pipefail
cd "$(dirname "$0")/../.."
PYTHONPATH=tests/sql:tests/capture exec .setup/python/bin/python -Bu tests/stored_data "$@"
