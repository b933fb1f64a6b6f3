#!/usr/bin/env bash
# Runs the code in the guides: `test.sh [PAGE...] [--language L | --one-language]`. The last line is `guides: N passed, N failed`.
#
# dev/test.sh builds the programs and the three packages first. README.md has the conventions.
set -euo pipefail
cd "$(dirname "$0")/../.."

export PYTHONPATH=tests/capture:tests/sql:dev/manual
[ "${1:---one-language}" != --one-language ] || python3 -B tests/guides/test_runner.py
exec python3 -Bu tests/guides "$@"
