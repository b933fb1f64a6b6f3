#!/usr/bin/env bash
# Calls the server through stubs that protoc generates from the .proto files, and ends with the line `protocol: N passed, N failed`.
#
# It builds nothing: dev/test.sh builds the server first.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 1

fail() {
    echo "tests/protocol/test.sh: $1" >&2
    echo "protocol: 0 passed, 1 failed"
    exit 1
}

python=.setup/py/bin/python
"$python" -c 'import grpc_tools, grpc_reflection' || fail "grpcio-tools is missing; run make setup"
stubs=$(mktemp -d)
trap 'rm -rf "$stubs"' EXIT
# The command of docs/protocol/README.md.
"$python" -m grpc_tools.protoc -I proto --python_out="$stubs" --grpc_python_out="$stubs" \
    proto/hstream/{server,extension,management}/*.proto || fail "protoc rejects the .proto files"
PYTHONPATH=$stubs "$python" -B tests/protocol/test_stubs.py
