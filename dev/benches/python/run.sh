#!/usr/bin/env bash
# Compares this package with the upstream one and with the core. Arguments go to compare.py: records, size, single appends.
set -euo pipefail
cd "$(dirname "$0")/../../.."
. dev/benches/parts.sh
build_server
exec python3 dev/benches/python/compare.py "$server" "$(yardstick)" "$(tests/compat/python/environment.sh)" "$(python_package)" "$@"
