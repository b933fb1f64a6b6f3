# shellcheck shell=bash disable=SC2034,SC2154 # The variables are shared with dev/test.sh, which reads this file.
# The parts of `make test-all`. Each is a function part_NAME, can run alone, and should take at most 20 minutes on two cores,
# except for `repeats` and `upgrade`.

all_parts=(client consumer_simulation consumer_workloads server sql sql_engine sql_comparison sql_histories postgresql_port jetstream full_store connectors oldest_databases gossip python free_threaded node erlang conformance repeats http kubernetes platforms workspace_hack upgrade readme quickstarts installs release)

# shellcheck source=dev/database-versions.sh
source dev/database-versions.sh

export HSTREAM_TEST_ALL=1
# HSTREAM_TEST_FULL=1 selects sizes that take hours.
full=${HSTREAM_TEST_FULL:-}
[ "$full" != 0 ] || full=""
[ -z "$full" ] || suite_timeout=5h
# Packages are built as for a release, but not optimised, which takes a third of the time. `quick` and `pip` inherit this.
[ -n "$full" ] || export CARGO_PROFILE_RELEASE_LTO=off CARGO_PROFILE_RELEASE_OPT_LEVEL=0 CARGO_PROFILE_RELEASE_CODEGEN_UNITS=256

run_test_all() {
    local part
    [ $# -gt 0 ] || set -- "${all_parts[@]}"
    for part in "$@"; do
        if [[ " ${all_parts[*]} " != *" $part "* ]]; then
            echo "dev/test.sh: unknown part '$part'; the parts are: ${all_parts[*]}" >&2
            exit 2
        fi
    done
    set_up test-all
    for part in "$@"; do "part_$part"; done
}

# size FEW MANY: how much of something there is.
size() {
    if [ -n "$full" ]; then echo "$2"; else echo "$1"; fi
}

# The part `server` runs every Rust test that none of these filters selects.
client_tests='(package(/^hstreamdb/) | package(hstream-cli))'
consumer_simulation='test(=consumer_histories::simulated_histories_hold)'
consumer_workloads='test(=consumer_histories::simulated_workloads_hold)'
sql_tests="(package(hstream-query) | $server_sql_tests)"
connector_tests='(package(hstream-source) | package(hstream-destination) | (binary(=processes) & test(/^connectors::/)))'
gossip_tests='(package(hstream-cluster) & test(/^swim::/))'

part_client() {
    build
    HSTREAM_HISTORY_ROUNDS=$(size 10 50) rust_suite client "$client_tests - $consumer_simulation - $consumer_workloads"
    suite doctests cargo test -q --locked --doc
}

part_consumer_simulation() {
    build
    rust_suite consumer-simulation "$consumer_simulation"
}

part_consumer_workloads() {
    build
    rust_suite consumer-workloads "$consumer_workloads"
}

part_server() {
    build
    rust_suite server "not ($client_tests | $sql_tests | $connector_tests | $gossip_tests | $upgrade_tests | package(hstream-sql) | package(hstream-jetstream))"
}

part_sql() {
    build
    rust_suite sql "$sql_tests"
}

# With all their cases, the property tests take longer than the optimisation of this crate and its parser.
part_sql_engine() {
    rust_suite sql-engine 'all()' -p hstream-sql \
        --config profile.dev.package.hstream-sql.opt-level=1 --config profile.dev.package.sqlparser.opt-level=1
}

part_sql_comparison() {
    build
    suite sql-duckdb tests/sql/test.sh --no-histories
}

part_sql_histories() {
    build
    suite sql-histories tests/sql/test.sh --histories
}

part_postgresql_port() {
    build
    suite postgresql tests/postgresql/test.sh
}

part_jetstream() {
    build
    rust_suite jetstream-store 'package(hstream-jetstream)'
    HSTREAM_TEST_STORE=nats rust_suite jetstream "$tests_for_any_store"
    suite failover-jetstream env STORE=nats FAILOVER_ROUNDS="$(size 8 30)" dev/failover.sh
    suite failover-distant-jetstream env STORE=nats FAILOVER_STORE_ROUND_TRIP_MS=20 FAILOVER_ROUNDS="$(size 5 30)" dev/failover.sh
}

part_full_store() {
    build
    suite full-store tests/full_store/test.sh
}

part_connectors() {
    build
    local -x HSTREAM_POSTGRES_BIN=$PWD/.setup/postgresql-$newest_postgresql/bin
    dev/connectors.sh install
    HSTREAM_TEST_CONNECTORS=$PWD/.setup/connectors rust_suite connectors "$connector_tests - $upgrade_tests"
    suite capture tests/capture/test.sh
}

part_oldest_databases() {
    build
    local -x HSTREAM_POSTGRES_BIN=$PWD/.setup/postgresql-$oldest_postgresql/bin
    local -x HSTREAM_MYSQL_SERVER=$PWD/.setup/mysql-$oldest_mysql/bin/mysqld
    local mysql_tests='(package(hstream-source) & test(/::Mysql(WithoutGtids)?$/))'
    rust_suite oldest-databases "(($connector_tests & $system_tests) | $mysql_tests) - test(/::since_[0-9]+::/)"
}

part_gossip() {
    build
    rust_suite gossip "$gossip_tests $(size '- test(/::full_size::/)' '')"
}

# binding_suite LANGUAGE
binding_suite() {
    build test-system
    "bindings-$1/install.sh" test-all || count "$1" 0 1 0
    suite "$1" "bindings-$1/test.sh"
}

part_python() {
    binding_suite python
    suite published tests/compat/python/test.sh
    suite protocol tests/protocol/test.sh
    suite soak .setup/python/bin/python bindings-python/tests/soak.py --cycles "$(size 5000 100000)"
}

part_free_threaded() {
    suite free-threaded bindings-python/free-threaded.sh
}

part_node() { binding_suite node; }
part_erlang() { binding_suite erlang; }

part_conformance() {
    build test-system
    suite failover env FAILOVER_SECONDS="$(size 60 300)" dev/failover.sh
    suite examples examples/test.sh
    suite guides tests/guides/test.sh
    suite values tests/values/test.sh
    suite conformance target/debug/conformance --broken --languages "raw,$languages"
    HSTREAM_TEST_STORE=nats suite conformance-jetstream target/debug/conformance --languages "raw,$(size rust "$languages")"
    suite conformance-nginx target/debug/conformance --nginx --languages "raw,$(size rust "$languages")"
}

# default_suites SUFFIX WRAPPER...
default_suites() {
    default_cargo_suites "$1" "$default_tests" "${@:2}"
    default_program_suites "$@"
}

# Looks for races in the tests of `make test`, at their usual sizes.
part_repeats() {
    local suite_timeout=5h usual_size=(env -u HSTREAM_TEST_ALL) core
    core=$(python3 -c 'import os; print(min(os.sched_getaffinity(0)))')
    build test
    default_suites -on-one-core "${usual_size[@]}" taskset --cpu-list "$core"
    default_suites -under-load "${usual_size[@]}" python3 -B dev/repeats/load.py
    suite short "${usual_size[@]}" python3 -B dev/repeats/short.py "$HSTREAM_TEST_TIMES" "$(size 200 1000)"
}

part_http() {
    suite openapi dev/openapi.sh
    suite console server-sim/tests/http/browser/test.sh
    suite site dev/site/test.sh
}

part_kubernetes() {
    build
    suite helm dev/helm.sh
    suite helm-api dev/helm-api.sh
    suite alerts dev/alerts.sh
}

part_platforms() {
    suite cross dev/cross.sh
}

part_workspace_hack() {
    suite workspace-hack sh -c 'dev/hakari.sh --diff && echo "workspace-hack: 1 passed, 0 failed"'
}

# The first run builds the programs of the preceding release.
part_upgrade() {
    local suite_timeout=90m
    build test-system
    suite stored-data tests/stored_data/test.sh all
    suite upgrade dev/upgrade.sh
}

# These four follow the manual in a new clone, which builds in target/manual.
manual() {
    suite "$1" python3 dev/manual "$1"
}

part_readme() { manual readme; }
part_quickstarts() { manual quickstarts; }
part_installs() { manual installs; }
part_release() {
    suite packing python3 -B dev/release/test_packing.py
    manual release
}
