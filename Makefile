# The only commands a newcomer needs.
.PHONY: help python node erlang setup demo test test-system test-sql test-all test-connectors failover lint measure bench compare docs docs-site dist clean

# Personal settings that would break the scripts or their virtual environments.
unexport CDPATH
export PIP_USER := 0
# These commands run their programs from target/debug.
demo lint test test-sql test-system test-all failover: export CARGO_TARGET_DIR := $(CURDIR)/target

help:
	@echo "make python           build the Python client, the server and the command line into dist/, optimised"
	@echo "make node             the same for Node.js"
	@echo "make erlang           the same for Erlang and Elixir"
	@echo "make demo             send real rows through every language and a view, with a SIGKILL of the server; also builds what the README uses"
	@echo "make test             run the unit and simulated tests, and all clients and SQL against one node; WITH='lint system' is what CI runs"
	@echo "make test-system      run the tests with NATS, clusters, failover and databases, and the guides"
	@echo "make test-sql         run only the SQL tests of make test"
	@echo "make test-all         run everything, with matrices and new seeds; PARTS='python upgrade' selects parts (docs/development/testing.md)"
	@echo "make test-connectors  test all connectors, including third-party ones"
	@echo "make failover         kill nodes under load for five minutes; STORE=nats also kills NATS peers"
	@echo "make lint             run formatters and linters"
	@echo "make measure          build the server and one client for measuring, optimised and incremental; CLIENT=rust|python|node|erlang"
	@echo "make bench            run the microbenchmarks of the server and the client"
	@echo "make compare          benchmark beside Kafka, NATS JetStream and Redis; see ARGS=--help"
	@echo "make dist             build all release artifacts into dist/"
	@echo "make docs             build the API documentation of all Rust crates into target/doc"
	@echo "make docs-site        build the manual and the four API references into target/site"
	@echo "make setup            install the tools of the system tests; each target installs its own"

python node erlang:
	@dev/packages.sh $@

setup:
	@dev/setup.sh test-system

demo:
	@dev/setup.sh demo
	@dev/demo.sh

test:
	@dev/test.sh $@ $(WITH)

test-sql test-system:
	@dev/test.sh $@

test-all:
	@dev/test.sh $@ $(PARTS)

test-connectors:
	@$(MAKE) --no-print-directory test-all PARTS=connectors

failover:
	@dev/setup.sh demo
	@[ "$(STORE)" != nats ] || dev/setup.sh nats
	@STORE=$(STORE) dev/failover.sh

lint:
	@dev/setup.sh lint
	@dev/lint.sh

measure:
	@dev/benches/measure.sh $(CLIENT)

bench:
	@dev/setup.sh nats
	cargo bench -p hstream-server --bench store --bench subscription_window --bench stats --bench cluster
	cargo bench -p hstream-jetstream --bench engines --bench order
	cargo bench -p hstream-connectors --bench throughput
	cargo bench -p hstreamdb --bench routing --bench append

compare: setup
	@dev/benches/compare/run.sh $(ARGS)

docs:
	cargo doc --no-deps

docs-site:
	@dev/docs.sh site

dist:
	@dev/setup.sh dist
	@dev/release/build.sh

clean:
	cargo clean
	rm -rf .setup
