# shellcheck shell=bash disable=SC2034 # Read by dev/test.sh.
# The cargo-nextest filters that assign each Rust test to a command, by its package, program or module.

any_of() (
    IFS='|'
    echo "($*)"
)

# These need the server of an earlier release, which dev/upgrade.sh builds.
upgrade_tests='(binary(=processes) & test(/^upgrade::/))'
server_sql_tests='(binary(=processes) & test(/^sql::/))'

# Only in `make test-all`.
extended_tests=$(any_of \
    'test(/(^|::)extended::/)' \
    "$upgrade_tests" \
    'package(hstream-cluster) & test(/::full_size::/)' \
    'package(hstream-source) & kind(test) & test(/^mysql::|::since_18::/)' \
    'binary(=processes) & test(/^connectors::published::/)')

# `make test-system`.
system_tests="($(any_of \
    'test(/(^|::)(system|privileged)::/)' \
    'binary(=published)' \
    'binary(=faults) & test(/^cluster::/)' \
    'binary(=processes) & test(/^(cluster|cluster_end|gossip|jetstream|shared_store|sql::memory_limit)::/)' \
    'binary(=processes) & test(/^connectors::(capture|cluster|file_sinks|included_cluster|memory|migrations|mirrors|moving|silent_node|table_sinks)::/)' \
    'binary(=processes) & test(/^meta_store::/) - test(/^meta_store::contract::embedded::/)' \
    'binary(=node) & test(/^http::console_peers::/)' \
    'package(hstream-cluster) & test(/^gossip::tests::(dissemination|handshake|hostile|isolation_probe|joining)::/)' \
    'package(hstream-connectors) & test(/^process::(tests::portable|portable::tests)::/)' \
    'package(hstream-destination) & kind(test) & test(/^(databases::(mirrors|pooler|snapshots|user_tables)|object_files::(formats|type_changes))::/)' \
    'package(hstream-jetstream) & test(/^(tests|log::tests|backup::tests::(embedded|restoring))::/)' \
    'package(hstream-source) & kind(test) & test(/^postgres::/)' \
    'package(hstream-testkit) & test(/^nats::tests::/)') - $extended_tests)"

# `make test` has all others.
default_tests="(not ($system_tests | $extended_tests))"

# Those of them that only compute, or run on a simulated clock. They run at the lowest priority, beside the other suites.
clockless_tests="($default_tests & $(any_of \
    'package(hstream-sql) | package(hstream-zone) | package(hstreamdb-proto)' \
    'package(hstream-cluster) & test(/^swim::/)' \
    'binary(=faults) & test(/^consumer_histories::/)'))"

# The server's tests that take their store from HSTREAM_TEST_STORE. `make test-all` repeats them on NATS.
tests_for_any_store="(package(hstream-server) & $(any_of \
    'binary(=node) & test(/^(admin|appends|atomicity|clients|holds|lifecycle|poison|reads|stats|streams|subscription_policies|subscriptions|surprises)::/)' \
    'binary(=processes) & test(/^(cluster|program)::/)') - test(/(^|::)(embedded|command_line|configurations)::/))"

# Those of them whose subject is in the store. `make test-system` repeats these.
store_tests="($tests_for_any_store & $(any_of \
    'binary(=node) & test(/^(appends|atomicity|holds|lifecycle|reads|streams|subscription_policies|subscriptions|surprises::(offsets|trims))::/)' \
    'binary(=processes) & test(/^cluster::(catalog|subscriptions)::/)'))"
