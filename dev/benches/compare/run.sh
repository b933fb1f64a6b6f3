#!/usr/bin/env bash
# `make compare`: builds with the profile in PROFILE, downloads the other systems to .setup/bench/, and runs compare.py with the arguments.
set -euo pipefail
cd "$(dirname "$0")/../../.."
. dev/benches/parts.sh
case " $* " in *" --help "* | *" -h "*) exec python3 dev/benches/compare/compare.py --help ;; esac
mkdir -p .setup/bench
programs=(--nats "${HSTREAM_NATS_SERVER:-.setup/py/bin/nats-server}")

# fetch NAME: downloads the libraries of a Java program to .setup/bench/NAME.
fetch() {
    local libraries=.setup/bench/$1 list=dev/benches/compare/$1/pom.xml
    command -v java >/dev/null || {
        echo "compare: Kafka and Flink need Java 17 or later; install the Debian package default-jdk-headless" >&2
        exit 1
    }
    if [ ! "$list" -ot "$libraries" ]; then
        command -v mvn >/dev/null || {
            echo "compare: Maven fetches Kafka and Flink; install the Debian package maven" >&2
            exit 1
        }
        rm -rf "$libraries"
        mvn -q -B -f "$list" dependency:copy-dependencies -DoutputDirectory="$PWD/$libraries" >&2
    fi
}

if [[ " $* " =~ \ --(sql|nexmark|stored)\  ]]; then
    [[ " $* " =~ \ (--stored|--only[\ =]hstream)\  ]] || fetch flink
    build_server
    # This Python has DuckDB.
    exec .setup/py/bin/python dev/benches/compare/compare.py --sql-server "$server" --flink .setup/bench/flink "${programs[@]}" "$@"
fi

if [[ " $* " =~ \ --(capture|postgresql)\  ]]; then
    build_server
    [[ " $* " != *" --capture "* ]] || cargo build -q --profile "$profile" --locked -p hstream-source
    # The tests' module starts PostgreSQL.
    PYTHONPATH=tests/capture:tests/sql exec python3 -B dev/benches/compare/compare.py --server "$server" "$@"
fi

if [[ " $* " = *" --tables "* ]]; then
    build_server
    PYTHONPATH=tests/capture:tests/sql exec python3 -B dev/benches/compare/compare.py --server "$server" \
        --statements "$(program_of_core statements)" "$@"
fi

# Builds the clients of the other languages, and sets `python` to an interpreter that has ours.
build_bindings() {
    build_node_package
    build_erlang_package
    python=$(python_package)
    export ERL_LIBS=$PWD/bindings-erlang/_build/default/lib
}

if [[ " $* " = *" --workers "* ]]; then
    build_server
    cargo build -q --release --locked --manifest-path dev/benches/compare/peers/Cargo.toml --target-dir target/peers --no-default-features
    build_bindings
    "$python" -m pip install -q --disable-pip-version-check -r dev/benches/python/requirements.txt
    mkdir -p .setup/bench/nats
    cp dev/benches/node/package.json .setup/bench/nats
    npm install --silent --omit=optional --prefix .setup/bench/nats >&2
    [[ " $* " != *" --baseline-"* ]] || programs+=(--yardstick "$(yardstick)")
    exec python3 dev/benches/compare/compare.py --server "$server" --workers-rust "$(program_of_core workers)" \
        --link "$(program_of_core link)" --nats-workers target/peers/release/nats-workers --python "$python" --nats-node .setup/bench/nats "${programs[@]}" "$@"
fi

# Installs Kafka's clients for Node.js.
kafka_node=$PWD/.setup/bench/kafka-node
install_kafka_node() {
    mkdir -p "$kafka_node"
    cp dev/benches/node/package.json "$kafka_node"
    npm install --silent --prefix "$kafka_node" >&2
}

[[ " $* " = *" --idempotency "* ]] || fetch kafka
build_server
if [[ " $* " = *" --network "* ]]; then
    python3 -m venv .setup/bench/kafka-python
    python=.setup/bench/kafka-python/bin/python
    "$python" -m pip install -q --disable-pip-version-check -r dev/benches/python/requirements.txt
    exec python3 dev/benches/compare/compare.py --server "$server" --kafka .setup/bench/kafka --python "$python" \
        --network-rust "$(program_of_core network)" --link "$(program_of_core link)" --workers-rust "$(program_of_core workers)" \
        "${programs[@]}" "$@"
fi
if [[ " $* " = *" --structured "* ]]; then
    build_bindings
    "$python" -m pip install -q --disable-pip-version-check -r dev/benches/python/requirements.txt
    install_kafka_node
    exec python3 dev/benches/compare/compare.py --server "$server" --kafka .setup/bench/kafka \
        --structured-rust "$(program_of_core structured)" --python "$python" --kafka-node "$kafka_node" "$@"
fi
cargo build -q --release --locked --manifest-path dev/benches/compare/peers/Cargo.toml --target-dir target/peers
programs+=(--server "$server" --yardstick "$(yardstick)" --pacer "$(program_of_core latency)"
--peers target/peers/release/peers --kafka .setup/bench/kafka)
if [[ " $* " =~ \ --(cluster|idempotency)\  ]]; then
    exec python3 dev/benches/compare/compare.py "${programs[@]}" "$@"
fi
build_bindings
if [[ " $* " = *" --all "* ]]; then
    programs+=(--published "$(tests/compat/python/environment.sh)")
    if install_kafka_node && [ -d "$kafka_node/node_modules/@confluentinc/kafka-javascript" ]; then
        programs+=(--kafka-node "$kafka_node")
    else
        echo "compare: Kafka's client for Node could not be installed and is left out" >&2
    fi
fi
exec python3 dev/benches/compare/compare.py --idler "$(program_of_core idle)" --python "$python" "${programs[@]}" "$@"
