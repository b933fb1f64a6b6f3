#!/usr/bin/env bash
# Runs the tests against this server, once with the unmodified upstream Python client and once with our package. Ends with
# `published: N passed, N failed, N skipped`.
#
# Builds and installs nothing. It needs `dev/build.sh -p hstream-server -p hstream-conformance -p hstreamdb-python` and install.sh.
set -euo pipefail
cd "$(dirname "$0")/../../.."
tests=tests/compat/python
exec python3 bindings-python/tests/parallel.py published "$tests" \
    .setup/published/ours/bin/python "$tests"/ours/test_*.py "$tests"/test_*.py \
    .setup/published/python/bin/python "$tests"/test_*.py
