#!/usr/bin/env bash
# Runs the tests against this server, once with the unmodified upstream Python client and once with our package. Each run ends
# with the line `N passed, N failed`.
set -uo pipefail
cd "$(dirname "$0")/../../.." || exit 1

broken() {
    echo "tests/compat/python/test.sh: $1" >&2
    echo "published python: 0 passed, 1 failed"
    exit 1
}

python=$(tests/compat/python/environment.sh) || broken "the published client could not be installed from the package registry"
dev/build.sh -q -p hstream-server -p hstream-conformance || broken "the server does not build"
export HSTREAM_SERVER_BINARY="$PWD/target/debug/hstream-server" HSTREAM_RUST_ADAPTER="$PWD/target/debug/conformance-rust"
ours=$(tests/compat/python/environment-ours.sh) || broken "our package could not be installed in its place"
status=0
# Run both in parallel, because they mostly wait.
published=$(mktemp)
trap 'rm -f "$published"' EXIT
timeout 600 "$python" -X faulthandler tests/compat/python >"$published" 2>&1 &
HSTREAM_PUBLISHED_PYTHON=$python timeout 600 "$ours" -X faulthandler tests/compat/python 2>&1 || status=1
wait "$!" || status=1
cat "$published"
exit "$status"
