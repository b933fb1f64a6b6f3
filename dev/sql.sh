#!/usr/bin/env bash
# Runs only the SQL tests: those of the crate, and those against server processes. Arguments go to cargo-nextest.
set -euo pipefail
cd "$(dirname "$0")/.."
exec dev/rust-tests.sh sql -p hstream-sql -p hstream-server -E 'package(hstream-sql) | binary(sql)' "$@"
