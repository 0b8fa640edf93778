# Two commands matter on a fresh machine: `make demo` and `make test`. Each installs
# the system packages it lacks, or says in one line what to install and why.
#
# scripts/env.sh decides where builds go and which RocksDB is linked; every target goes
# through it. To work with cargo directly: eval "$(scripts/env.sh)".

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.NOTPARALLEL: # one cargo at a time, and the order of prerequisites matters
.PHONY: help demo test check build install package image kubernetes upgrade endurance verify bench budget compare soak fuzz rocksdb setup setup-test fmt-check tidy clippy doc load-generator

IN_ENV := scripts/env.sh

# The processes that tests/ starts: a copy inside the checkout, since other builds write over the one in the
# shared target folder.
export QUORATE_BIN := $(CURDIR)/target/under-test/quorate

# Without the right to write there: make install PREFIX=~/.local
PREFIX ?= /usr/local

help: ## this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "%-10s %s\n", $$1, $$2 }' Makefile

demo: build ## build the release binary and show a cluster at work that grows, shrinks and loses nodes
	@$(IN_ENV) bash -c 'QUORATE_BIN=$$CARGO_TARGET_DIR/dist/quorate exec scripts/demo.sh'

build: setup ## the release binary, its symbols beside it; prints where
	@$(IN_ENV) scripts/release.sh

install: build ## put `quorate` on the PATH: PREFIX/bin, /usr/local by default
	@$(IN_ENV) bash -c 'install -D "$$CARGO_TARGET_DIR/dist/quorate" "$(PREFIX)/bin/quorate"'
	@echo "installed $(PREFIX)/bin/quorate"

package: build ## a Debian package of it, and a tarball; prints where
	@$(IN_ENV) scripts/package.sh

image: ## a container image with the static binary alone, as an OCI layout; prints where
	@scripts/setup.sh image
	@$(IN_ENV) scripts/static.sh
	@$(IN_ENV) bash -c 'scripts/image.sh "$$CARGO_TARGET_DIR/dist/static/quorate" "$$CARGO_TARGET_DIR/dist/image"'

kubernetes: image ## deploy/kubernetes under the original controllers, in containers (root, Go)
	@scripts/setup.sh kubernetes
	@$(IN_ENV) bash -c 'tests/kubernetes/run.sh "$$CARGO_TARGET_DIR/dist/image"'

upgrade: setup-test ## the last release beside this build, and back; from then on `make test` runs that too
	@$(IN_ENV) bash -ec 'QUORATE_LAST_RELEASE=$$(scripts/last-release.sh); export QUORATE_LAST_RELEASE; \
		cargo test --workspace --no-run --quiet; \
		QUORATE_BIN=$$CARGO_TARGET_DIR/debug/quorate exec cargo test --workspace --test membership upgrade::'

endurance: build ## ten minutes of load on three nodes of 512 MiB each (root)
	@$(IN_ENV) bash -c 'QUORATE_BIN=$$CARGO_TARGET_DIR/dist/quorate QUORATE_LOAD_SECONDS=600 exec \
		cargo test --workspace --test limits three_nodes_of_512 -- --nocapture'

# All is compiled once: keeping it in pieces would take longer, and many gigabytes.
test: export CARGO_INCREMENTAL ?= 0
test: setup-test rocksdb fmt-check tidy clippy doc load-generator ## every check and every test
	@$(IN_ENV) scripts/test.sh

check: ## lints and tests of one crate, while you work on it: make check CRATE=query
	@cd crates/*/$${CRATE:?which crate? make check CRATE=query} && $(CURDIR)/$(IN_ENV) \
		sh -c 'cargo clippy --all-targets -- -D warnings && cargo test'

verify: setup-test fmt-check clippy doc tidy ## the read-only checks: format, lints, documentation, tidy

bench: ## all benchmarks of benches/
	@scripts/setup.sh budget
	@$(IN_ENV) cargo build --release -p quorate
	@$(IN_ENV) cargo bench -p quorate-benches --no-fail-fast

budget: ## what a request costs in instructions, allocations and context switches; fails if that is too much
	@scripts/setup.sh budget
	@$(IN_ENV) scripts/static.sh
	@$(IN_ENV) bash -c 'QUORATE_BENCH_BIN=$$CARGO_TARGET_DIR/dist/static/quorate.full exec \
		cargo bench --profile dev --workspace --bench budget'

compare: setup ## one node of Quorate and one of Cassandra, the same requests (half an hour; Cassandra needs Java 17 and Maven)
	@$(IN_ENV) cargo build --release -p quorate
	@$(IN_ENV) bash -c 'QUORATE_BENCH_BIN=$$CARGO_TARGET_DIR/release/quorate exec \
		cargo bench --profile dev -p quorate-benches --bench compare'

soak: setup ## 10,000 seeds of the simulator, or SEEDS=from..to (up to an hour on two processors)
	@$(IN_ENV) scripts/soak.sh $(or $(SEEDS),10000..20000)

fuzz: setup ## the codec of the native protocol against a minute of malformed input per target
	@scripts/fuzz.sh

rocksdb: setup ## the RocksDB library, once per machine (4 minutes on two processors)
	@$(IN_ENV) bash -c 'echo "RocksDB: $$ROCKSDB_LIB_DIR"'

setup: ## the system packages that building needs
	@scripts/setup.sh

setup-test:
	@scripts/setup.sh test

# The cheap checks first: a wrong space should not cost a build.
fmt-check:
	@cargo fmt --all --check
	@cargo fmt --manifest-path tests/fuzz/Cargo.toml --check

tidy:
	@$(IN_ENV) cargo run --quiet -p quorate-tidy

clippy:
	@$(IN_ENV) cargo clippy --workspace --all-targets -- -D warnings

doc:
	@RUSTDOCFLAGS="-D warnings" $(IN_ENV) cargo doc --workspace --no-deps

# Compiled before the tests, which would otherwise share the processors with it. Without a network
# the test that needs it is reported as skipped.
load-generator:
	@scripts/latte.sh >/dev/null 2>&1 || echo "latte, a load generator, cannot be compiled here: the test that needs it is skipped"
