#!/usr/bin/env bash
# Compares the server's SQL with DuckDB, and ends with the line `sql-duckdb: N passed, N failed`. See README.md.
#
# It builds nothing: dev/test.sh builds the server first.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 1

fail() {
    echo "tests/sql/test.sh: $1" >&2
    echo "sql-duckdb: 0 passed, 1 failed"
    exit 1
}

.setup/py/bin/python -c 'import duckdb' || fail "DuckDB is missing; run make setup with Python 3.11 or newer"
exec .setup/py/bin/python tests/sql "$@"
