# `make demo` and `make test` work on a fresh machine: each target installs the tools that it needs.
# CONTRIBUTING.md describes the test targets.
#
# scripts/env.sh sets the target directory and the RocksDB library for every cargo command. To run
# cargo directly: eval "$(scripts/env.sh)".

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.NOTPARALLEL: # one cargo at a time, and the order of prerequisites matters
.PHONY: help demo test test-release check build install package image kubernetes upgrade endurance verify bench budget compare soak fuzz rocksdb setup setup-test fmt fmt-check tidy clippy doc docs lint

IN_ENV := scripts/env.sh

# Without the right to write there: make install PREFIX=~/.local
PREFIX ?= /usr/local

help: ## this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "%-13s %s\n", $$1, $$2 }' Makefile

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

upgrade: ## rolling upgrades from earlier releases, and back
	@scripts/test-release.sh upgrade

endurance: build setup-test ## ten minutes of load on three nodes of 512 MiB each (root)
	@$(IN_ENV) bash -c 'QUORATE_BIN=$$CARGO_TARGET_DIR/dist/quorate QUORATE_LOAD_SECONDS=600 exec \
		cargo test --workspace --test limits three_nodes_of_512 -- --include-ignored --nocapture'

# tidy is not a prerequisite because it also runs as a test.
test: setup-test fmt-check lint clippy ## the fast tier: format, lints and tests; run it for every change
	@$(IN_ENV) scripts/run_tests.py

test-release: ## the release tier, or some parts of it: make test-release PARTS="fuzz budget"
	@scripts/test-release.sh $(PARTS)

check: ## lints and tests of one crate, while you work on it: make check CRATE=query
	@cd crates/*/$${CRATE:?which crate? make check CRATE=query} && $(CURDIR)/$(IN_ENV) \
		sh -c 'cargo clippy --all-targets -- -D warnings && cargo test'

verify: setup-test fmt-check lint clippy doc tidy ## format, lints, documentation and tidy, without tests

bench: ## all benchmarks of benches/
	@scripts/setup.sh budget java latte
	@$(IN_ENV) cargo build --release -p quorate
	@$(IN_ENV) cargo bench -p quorate-benches --no-fail-fast

budget: ## what a request costs in instructions, allocations and context switches; fails if that is too much
	@scripts/setup.sh budget
	@$(IN_ENV) scripts/static.sh
	@$(IN_ENV) bash -c 'QUORATE_BENCH_BIN=$$CARGO_TARGET_DIR/dist/static/quorate.full exec \
		cargo bench --profile dev --workspace --bench budget'

compare: setup ## Quorate and Cassandra under the same requests (about 90 minutes; Cassandra needs Java 17 and Maven)
	@scripts/setup.sh latte
	@$(IN_ENV) cargo build --release -p quorate
	@$(IN_ENV) bash -c 'QUORATE_BENCH_BIN=$$CARGO_TARGET_DIR/release/quorate exec \
		cargo bench --profile dev -p quorate-benches --bench compare'

soak: setup ## 10,000 seeds of the simulator, or SEEDS=from..to
	@$(IN_ENV) scripts/soak.sh $(or $(SEEDS),10000..20000)

fuzz: setup ## the codec of the native protocol against a minute of malformed input per target
	@scripts/fuzz.sh

docs: ## the manual as a searchable site; prints where
	@scripts/docs.sh

rocksdb: setup ## the RocksDB library, once per machine (4 minutes on two processors)
	@$(IN_ENV) bash -c 'echo "RocksDB: $$ROCKSDB_LIB_DIR"'

setup: ## the system packages that building needs
	@scripts/setup.sh

setup-test:
	@scripts/setup.sh test

# The cheap checks first: a wrong space should not cost a build.
fmt-check:
	@$(MAKE) --no-print-directory fmt RUSTFMT_FLAGS=--check

# Stable rustfmt accepts imports_granularity on the command line, but not in rustfmt.toml.
fmt: ## format the Rust code, and group its imports by module
	@cargo fmt --all -- --config imports_granularity=Module $(RUSTFMT_FLAGS)
	@cargo fmt --manifest-path tests/fuzz/Cargo.toml -- --config imports_granularity=Module $(RUSTFMT_FLAGS)

tidy:
	@$(IN_ENV) cargo run --quiet -p quorate-tidy

clippy:
	@$(IN_ENV) cargo clippy --workspace --all-targets -- -D warnings

# With the examples, cargo selects the same features as for clippy and reuses its work on the dependencies.
doc:
	@RUSTDOCFLAGS="-D warnings" $(IN_ENV) cargo doc --workspace --no-deps --lib --bin quorate --examples

lint:
	@scripts/lint.py
