# shellcheck shell=bash
# Sourced by the benchmarks from the repository root. Each function makes a release build of one contender, and some print its
# path.

build_server() {
    cargo build -q --release --locked -p hstream-server --bin hstream-server
}

# program_of_core NAME: builds a benchmark of the Rust client.
program_of_core() {
    cargo bench -q --locked -p hstreamdb --bench "$1" --no-run --message-format json |
        sed -nE "s/.*\"executable\":\"([^\"]*$1[^\"]*)\".*/\1/p"
}

# The baseline: the same workload on the Rust client alone.
yardstick() {
    program_of_core yardstick
}

# An interpreter that has the Python package.
python_package() {
    .setup/py/bin/maturin --version >/dev/null 2>&1 || .setup/py/bin/pip install -q --disable-pip-version-check 'maturin>=1.7,<2'
    rm -rf .setup/bench/{wheel,python}
    .setup/py/bin/maturin build -q --profile release --locked -m bindings-python/Cargo.toml -o .setup/bench/wheel
    python3 -m venv .setup/bench/python
    .setup/bench/python/bin/pip install -q --disable-pip-version-check --no-index .setup/bench/wheel/hstreamdb-*.whl
    echo "$PWD/.setup/bench/python/bin/python"
}

build_node_package() {
    (cd bindings-node && { [ -d node_modules ] || npm ci --silent; } && npm run --silent build -- --release)
}

build_erlang_package() {
    HSTREAMDB_PROFILE=release bindings-erlang/install.sh >/dev/null
}
