#!/usr/bin/env bash
# `make measure`: builds the server and one client with the profile `measure`: measure.sh [rust|python|node|erlang]
#
# It prints where they are. The Rust client is the command line, which has `hstream bench`.
set -euo pipefail
cd "$(dirname "$0")/../.."
client=${1:-rust}
if ! [[ $client =~ ^(rust|python|node|erlang)$ ]]; then
    echo "measure: CLIENT is '$client'; choose rust, python, node or erlang" >&2
    exit 2
fi
LANGUAGES=$client dev/setup.sh demo
PROFILE=measure
. dev/benches/parts.sh

echo "Compiling. The first build takes about 20 minutes on two cores." >&2
build_server
case $client in
rust)
    cargo build -q --profile "$profile" --locked -p hstream-cli
    client_path=$built/hstream
    ;;
python) client_path=$(python_package) ;;
node)
    build_node_package
    client_path=bindings-node
    ;;
erlang)
    build_erlang_package
    client_path=bindings-erlang/_build/default/lib
    ;;
esac
echo "server: $server"
echo "$client: $client_path"
