#!/usr/bin/env bash
# Tests the Helm chart: lint, values, rendering and Kubernetes schemas. With HSTREAM_TEST_ALL=1 it also runs the chart's pods as
# processes in network namespaces. Arguments go to pytest. `helm.sh lock` resolves the tool versions again,
# and `helm.sh tools` only installs them. dev/helm-api.sh runs the tests that need a Kubernetes API server.
#
# HSTREAM_SERVER_BINARY and HSTREAM_CLI_BINARY select the binaries. By default they are those in target/debug.
set -euo pipefail
cd "$(dirname "$0")/.."
tests=deploy/helm/tests
requirements=$tests/requirements.txt
environment=.setup/helm

broken() {
    echo "dev/helm.sh: $1" >&2
    echo "helm: 0 passed, 1 failed"
    exit 1
}

if [ "${1:-}" = lock ]; then
    [ -x .setup/py/bin/uv ] || .setup/py/bin/pip install -q 'uv>=0.9,<1'
    UV_CUSTOM_COMPILE_COMMAND='dev/helm.sh lock' exec .setup/py/bin/uv pip compile -q --upgrade --universal \
        --python-version 3.10 --generate-hashes --no-annotate -o "$requirements" "$tests/requirements.in"
fi

if ! cmp -s "$requirements" "$environment/installed.txt"; then
    python3 -c 'import sys; sys.exit(sys.version_info < (3, 10))' || broken "Python 3.10 or newer is needed"
    rm -rf "$environment"
    python3 -m venv "$environment"
    "$environment/bin/pip" install -q --disable-pip-version-check --only-binary :all: --require-hashes -r "$requirements" ||
        broken "the tools cannot be installed"
    cp "$requirements" "$environment/installed.txt"
fi
[ "${1:-}" != tools ] || exit 0

export HSTREAM_SERVER_BINARY="${HSTREAM_SERVER_BINARY:-$PWD/target/debug/hstream-server}"
export HSTREAM_CLI_BINARY="${HSTREAM_CLI_BINARY:-$PWD/target/debug/hstream}"
export HSTREAM_NATS_SERVER="${HSTREAM_NATS_SERVER:-$PWD/.setup/py/bin/nats-server}"
HSTREAM_PUBLISHED_PYTHON=$(tests/compat/python/environment.sh)
export HSTREAM_PUBLISHED_PYTHON

# The tests get a private network, and their mounts and processes end with them.
alone=(unshare --net --mount --pid --fork --kill-child --mount-proc bash -c 'ip link set lo up && exec "$@"' bash)
chosen=()
if [ -z "${HSTREAM_TEST_ALL:-}" ]; then
    alone=()
    chosen=(--ignore "$tests/test_cluster.py" --ignore "$tests/test_single_node.py")
elif ! "${alone[@]}" true 2>/dev/null; then
    echo "dev/helm.sh: namespaces need root, so the tests with pods are skipped"
    alone=()
fi
report=$(mktemp)
trap 'rm -f "$report"' EXIT
status=0
HSTREAM_TEST_ALONE=${#alone[@]} "${alone[@]}" "$environment/bin/python" -m pytest -q -p no:cacheprovider \
    -o tmp_path_retention_policy=failed \
    --junitxml "$report" "${chosen[@]}" --ignore "$tests/test_api_server.py" "$tests" "$@" || status=$?
python3 dev/junit.py "$report" helm
exit "$status"
