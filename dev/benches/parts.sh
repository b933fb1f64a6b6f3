# shellcheck shell=bash
# Sourced by the benchmarks from the repository root. Each function builds one contender, and some print its path.

profile=${PROFILE:-release}
case $profile in
release) ;;
# Otherwise the server names its commit, and is compiled again after each.
measure) export HSTREAM_COMMIT=measure ;;
*)
    echo "PROFILE is '$profile'; choose release or measure" >&2
    exit 2
    ;;
esac
built=${CARGO_TARGET_DIR:-target}/$profile
# shellcheck disable=SC2034
server=$built/hstream-server

build_server() {
    cargo build -q --profile "$profile" --locked -p hstream-server --bin hstream-server
}

# program_of_core NAME: builds a benchmark of the Rust client.
program_of_core() {
    cargo bench -q --profile "$profile" --locked -p hstreamdb --bench "$1" --no-run --message-format json |
        sed -nE "s/.*\"executable\":\"([^\"]*$1[^\"]*)\".*/\1/p"
}

# The baseline: the same workload on the Rust client alone.
yardstick() {
    program_of_core yardstick
}

# An interpreter that has the Python package.
python_package() {
    [ -x .setup/py/bin/pip ] || python3 -m venv .setup/py
    .setup/py/bin/maturin --version >/dev/null 2>&1 || .setup/py/bin/pip install -q --disable-pip-version-check 'maturin>=1.7,<2'
    rm -rf .setup/bench/{wheel,python}
    .setup/py/bin/maturin build -q --profile "$profile" --locked -m bindings-python/Cargo.toml -o .setup/bench/wheel
    python3 -m venv .setup/bench/python
    .setup/bench/python/bin/pip install -q --disable-pip-version-check --no-index .setup/bench/wheel/hstreamdb-*.whl
    echo "$PWD/.setup/bench/python/bin/python"
}

build_node_package() {
    (cd bindings-node && { [ -d node_modules ] || npm ci --silent; } && npm run --silent build -- "--$profile")
}

build_erlang_package() {
    HSTREAMDB_PROFILE=$profile bindings-erlang/install.sh >/dev/null
}
