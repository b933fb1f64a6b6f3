#!/usr/bin/env bash
# Creates the two virtual environments of test.sh. Run `dev/build.sh -p hstreamdb-python` first.
#
# .setup/published/python has the upstream client. .setup/published/ours has our wheel instead, plus the upstream stubs and grpcio, as a
# migrated program would.
set -euo pipefail
cd "$(dirname "$0")/../../.."
python=$(tests/compat/python/environment.sh)
bindings-python/wheel.sh
PIP_NO_INDEX=1 PIP_FIND_LINKS=.setup/published/wheels \
    bindings-python/venv.sh "$python" .setup/published/ours .setup/wheel/hstreamdb-*.whl hstreamdb-api grpcio protobuf
