#!/usr/bin/env bash
# Runs PostgreSQL's clients against the server and against PostgreSQL, and ends with the line `postgresql: N passed, N failed, N skipped`.
# Arguments select tests, as `test_psql` or `test_psycopg.Differences` do. HSTREAM_TEST_ALL adds JDBC and pgx.
#
# It builds nothing: dev/test.sh builds the server first.
set -euo pipefail
cd "$(dirname "$0")/../.."
PYTHONPATH=tests/sql exec .setup/py/bin/python tests/postgresql "$@"
