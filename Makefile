# The only commands a newcomer needs.
.PHONY: help python node erlang setup demo test test-sql test-all test-connectors failover lint bench compare docs docs-site dist clean

help:
	@echo "make python  the client for Python, the server and the command line, for this machine, in dist/"
	@echo "make node    the same for Node.js"
	@echo "make erlang  the same for Erlang and Elixir"
	@echo "make demo   real rows through every language and a view, with a SIGKILL of the server in between"
	@echo "make test   the tests of all languages"
	@echo "make test-sql  those of SQL alone"
	@echo "make test-all  the same with nothing sampled, and what takes minutes: kills, a soak, the pages for newcomers, earlier releases"
	@echo "make test-all PARTS='python upgrade'  some parts of it; CONTRIBUTING.md lists them"
	@echo "make failover  five minutes of load from every language on a cluster whose nodes are killed all the time"
	@echo "make failover STORE=nats  thirty rounds of kills and pauses among three NATS peers and three nodes over them"
	@echo "make test-connectors  published Airbyte connectors, from a source through a stream to a destination"
	@echo "make lint   formatters and linters"
	@echo "make bench  figures of the server's core and of the client on this machine, in a few minutes"
	@echo "make compare  appends and consumes beside Kafka, NATS JetStream and Redis, with other sizes and in two minutes: ARGS='--help'"
	@echo "make dist   packages of every language, programs, container and chart for a release, in dist/"
	@echo "make docs   API documentation of the Rust crates, in target/doc"
	@echo "make docs-site  the manual as a site, in target/site"
	@echo "make setup  what the others need (they run it themselves)"

python node erlang:
	@dev/packages.sh $@

setup:
	@dev/setup.sh

demo: setup
	@dev/demo.sh

test: setup
	@dev/test.sh

test-sql: setup
	@dev/sql.sh

test-all:
	@HSTREAM_TEST_ALL=1 dev/setup.sh
	@dev/test.sh $(or $(PARTS),all)

test-connectors: setup
	@dev/connectors.sh all

failover: setup
	@STORE=$(STORE) dev/failover.sh

lint:
	@dev/setup.sh lint
	@dev/lint.sh

bench: setup
	cargo bench -p hstream-server --bench store --bench subscription_window --bench stats --bench cluster
	cargo bench -p hstream-jetstream --bench engines --bench order
	cargo bench -p hstreamdb --bench routing --bench append

compare: setup
	@dev/benches/compare/run.sh $(ARGS)

docs:
	cargo doc --no-deps

docs-site:
	@dev/docs.sh site

dist: setup
	@dev/release/build.sh

clean:
	cargo clean
	rm -rf .setup
