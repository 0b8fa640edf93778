# `make demo` and `make test` work on a fresh machine: each target installs the tools that it needs.
# CONTRIBUTING.md describes the test targets.
#
# Cargo runs in scripts/mirror.sh, so that a new clone compiles only the crates that differ from the last build.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.NOTPARALLEL: # one cargo at a time, and the order of prerequisites matters
.PHONY: help demo dev tour server test test-programs test-optimized other-targets test-release qualify check build kafka optimized install package image arm64 dist kubernetes upgrade endurance long-run style verify bench budget compare figures soak fuzz rocksdb setup setup-test fmt fmt-check tidy clippy doc docs lint

IN_ENV := scripts/env.sh
IN_MIRROR := scripts/mirror.sh
# A shell expression for the folder of release files.
DIST := $${DIST_DIR:-$$CARGO_TARGET_DIR/dist}
# Cargo cannot tell clippy's results for the mirror from those for a checkout, unless their flags differ.
CLIPPY_FLAGS := -D warnings --cfg mirror
# Without this, the workspace leaves out the program that needs librdkafka.
ALL_PROGRAMS := --features quorate-kafka/program
# Cargo would run this script too, but would hide its progress.
ROCKSDB := crates/io/storage/rocksdb/library.sh
DEVELOPMENT_NOTE := echo 'This is a development build. For production or benchmarks, use `make install` or `make package`.'
RELEASE_STEP := $(IN_MIRROR) scripts/progress.sh 'Compiling the release build' 22
BUILD_ARM64 := scripts/portable.sh arm64 $(ROCKSDB) release >/dev/null && DIST_DIR=$(DIST)/arm64 scripts/portable.sh arm64 \
	scripts/progress.sh "Compiling for Arm" 22 sh -c "scripts/release.sh && scripts/static.sh && scripts/kafka.sh"

# Without the right to write there: make install PREFIX=~/.local
PREFIX ?= /usr/local

help: ## this list
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "%-13s %s\n", $$1, $$2 }' Makefile

demo: server ## three nodes load real flights at QUORUM, while one is killed and returns
	@$(DEVELOPMENT_NOTE)
	@$(IN_ENV) bash -c 'QUORATE_BIN=$$CARGO_TARGET_DIR/debug/quorate exec scripts/demo.sh'

dev: server ## run three nodes until Ctrl-C, and keep their data in quorate-dev; or make dev NODES=1
	@$(DEVELOPMENT_NOTE)
	@$(IN_ENV) bash -c 'echo "to use quorate in another terminal: export PATH=$${CARGO_TARGET_DIR@Q}/debug:\$$PATH" >&2; \
		exec "$$CARGO_TARGET_DIR/debug/quorate" dev $(or $(NODES),3)'

tour: build ## the long demo, with the release binary: a cluster grows, shrinks, loses nodes and is restored
	@$(IN_ENV) bash -c 'QUORATE_BIN=$(DIST)/quorate exec scripts/tour.sh'

server: setup ## the development build, which make demo, make dev and make test share
	@$(ROCKSDB) debug >/dev/null
	@$(IN_MIRROR) scripts/progress.sh 'Compiling the development build' 10 cargo server

build: rocksdb ## the release binary, its symbols beside it; prints where
	@$(RELEASE_STEP) scripts/release.sh

kafka: ## the program for `quorate changes --to kafka://`, which make install then includes
	@$(IN_MIRROR) scripts/kafka.sh

install: build ## put `quorate` on the PATH: PREFIX/bin, /usr/local by default
	@$(IN_ENV) bash -c 'install -D "$(DIST)/quorate" "$(PREFIX)/bin/quorate"'
	@$(IN_ENV) bash -c '[[ ! -e $(DIST)/quorate-kafka ]] || install "$(DIST)/quorate-kafka" "$(PREFIX)/bin"'
	@echo "installed $(PREFIX)/bin/quorate"

optimized: ## the release binary with profile-guided optimization, unless PGO=0; prints where
	@$(IN_MIRROR) scripts/pgo.sh scripts/release.sh

# A binary is built and used in one command, because another checkout could replace it between two.
package: ## a Debian package and a tarball, with PGO unless PGO=0; prints where
	@$(IN_MIRROR) bash -c 'scripts/pgo.sh scripts/release.sh && scripts/kafka.sh && scripts/package.sh'

image: ## a container image with the static binaries alone, as an OCI layout; prints where
	@scripts/setup.sh image
	@$(IN_MIRROR) bash -c 'scripts/pgo.sh scripts/static.sh && scripts/kafka.sh && scripts/image.sh "$(DIST)/static/quorate" "$(DIST)/image"'

arm64: ## on x86-64, the binaries for Arm, without PGO: dynamic ones for packages, and static ones for the image; prints where
	@scripts/setup.sh arm64
	@$(IN_MIRROR) bash -c '$(BUILD_ARM64)'

dist: ## the files of a release, for x86-64 and Arm: tarballs, packages, wheels, an image, and their checksums; prints where
	@scripts/setup.sh arm64 dist
	@$(IN_MIRROR) bash -c 'scripts/pgo.sh scripts/release.sh && scripts/pgo.sh scripts/static.sh && scripts/kafka.sh && $(BUILD_ARM64) && scripts/dist.sh'

kubernetes: image ## the Helm chart in a real cluster of one machine, and under simulated failures (root, Go)
	@scripts/setup.sh kubernetes
	@$(IN_MIRROR) bash -c 'tests/kubernetes/helm/run.sh "$(DIST)/image"'
	@$(IN_MIRROR) bash -c 'tests/kubernetes/run.sh "$(DIST)/image"'

upgrade: ## rolling upgrades from earlier releases, and back
	@$(MAKE) --no-print-directory test-release PARTS=upgrade

endurance: build setup-test ## ten minutes of load on three nodes of 512 MiB each (root)
	@$(IN_MIRROR) bash -c 'QUORATE_BIN=$(DIST)/quorate QUORATE_LOAD_SECONDS=600 exec \
		cargo test --workspace --test limits three_nodes_of_512 -- --include-ignored --nocapture'

long-run: ## 90 minutes of all workloads through an upgrade and faults, or MINUTES=20; QUORATE_BIN skips the build
	@$(call accept,MINUTES PGO)scripts/setup.sh test
	@$(IN_MIRROR) bash -ec '[[ -v QUORATE_BIN ]] || scripts/pgo.sh scripts/release.sh; old=$$(scripts/old-release.sh 0.5.0); \
		exec tests/long_run/run.sh "$${QUORATE_BIN:-$(DIST)/quorate}" "$$old" "$$@"' bash $(call option,minutes,MINUTES)

# tidy is not a prerequisite because it also runs as a test.
test: test-programs test-optimized ## the fast tier of the tests; run it for every change. CI adds WITH=stress
	@scripts/run_tests.py --part fast $(addprefix --part ,$(WITH)) $(addprefix --only ,$(ONLY)) $(addprefix --exclude ,$(EXCLUDE))

test-programs: setup-test
	@$(ROCKSDB) debug >/dev/null
	@$(IN_MIRROR) scripts/progress.sh 'Compiling the server and the tests' 15 cargo test-programs --no-run
	@$(IN_MIRROR) cargo test-libraries --no-run --quiet

test-optimized: setup-test
	@$(IN_MIRROR) scripts/progress.sh 'Optimizing the simulator and the server' 14 cargo test-optimized --no-run

# No test runs the benchmarks or the fuzz targets, but they must keep compiling.
other-targets: setup
	@$(IN_MIRROR) cargo build --workspace --bench '*'
	@$(IN_MIRROR) cargo check --locked --manifest-path tests/fuzz/Cargo.toml

test-release: ## the release tier, or some parts of it: make test-release PARTS="fuzz budget"
	@$(call accept,PARTS SHIPPED PGO)scripts/setup.sh python
	@set -f; scripts/test_release.py $(if $(filter-out 0,$(SHIPPED)),--shipped) $(PARTS)

# Passes a variable as an option. The value reaches the script unchanged, whatever characters it has.
option = $(if $(value $2),'--$1=$(subst ','\'',$(value $2))')
unexport WHY

# Refuses other variables on the command line, because a mistyped one would start hours of unwanted work.
given = $(foreach name,$(.VARIABLES),$(if $(findstring command,$(origin $(name))),$(name)))
accept = $(foreach name,$(filter-out $1 QUORATE_% CARGO_%,$(given)),$(error $@ has no variable $(name); it takes $1))

qualify: ## everything that a release needs, recorded and resumable: make qualify MINUTES=150, or STATUS=1
	@$(call accept,STATUS MINUTES UNITS CANDIDATE AFFECTED EXPLAIN WHY)scripts/setup.sh python
	@exec scripts/qualify.py $(if $(filter-out 0,$(STATUS)),--status) $(call option,minutes,MINUTES) $(call option,units,UNITS) \
		$(call option,candidate,CANDIDATE) $(call option,affected,AFFECTED) $(call option,explain,EXPLAIN) $(call option,why,WHY)

check: ## lints and tests of one crate, while you work on it: make check CRATE=query
	@cd crates/*/$${CRATE:?which crate? make check CRATE=query} && $(CURDIR)/$(IN_MIRROR) \
		sh -c 'cargo clippy --all-targets -- $(CLIPPY_FLAGS) && cargo test'

style: setup-test fmt-check lint clippy ## format and lints of all languages; CI runs it before make test

verify: style doc tidy ## format, lints, documentation and tidy, without tests

bench: rocksdb ## all benchmarks of benches/
	@scripts/setup.sh budget cassandra latte
	@$(RELEASE_STEP) cargo build --release -p quorate
	@$(IN_MIRROR) cargo bench -p quorate-benches --no-fail-fast

budget: ## what a request costs in instructions, allocations and context switches; fails at 2% over budget; PGO=1 measures the binary with PGO
	@scripts/setup.sh budget
	@PGO=$(or $(PGO),0) PORTABLE=$(or $(PGO),0) $(IN_MIRROR) bash -c 'scripts/pgo.sh scripts/static.sh && QUORATE_BENCH_BIN=$(DIST)/static/quorate.full exec \
		cargo bench --profile dev --workspace --bench budget'

compare: optimized ## Quorate and Cassandra under the same requests (several hours)
	@scripts/setup.sh cassandra latte
	@$(IN_MIRROR) bash -c 'QUORATE_BENCH_BIN=$(DIST)/quorate exec \
		cargo bench --profile dev --config profile.dev.package.quorate-benches.opt-level=2 \
		--workspace --bench compare -- $(SECTIONS)'

figures: rocksdb ## the figures of docs/performance.md (several hours), or some: STEPS="feed views"; QUORATE_BIN skips the build
	@$(call accept,STEPS PGO)scripts/setup.sh cassandra latte test java
	@[ -n "$$QUORATE_BIN" ] || $(MAKE) --no-print-directory package
	@$(IN_MIRROR) bash -c 'exec benches/figures.sh "$${QUORATE_BIN:-$(DIST)/quorate}" $(STEPS)'

soak: setup ## 10,000 seeds of the simulator, or SEEDS=from..to; WORKLOAD=transactions or feeds runs only that workload
	@$(IN_MIRROR) scripts/soak.sh $(or $(SEEDS),10000..20000) $(WORKLOAD)

fuzz: setup ## the parsers of untrusted input against a minute of malformed input per target
	@$(IN_MIRROR) scripts/fuzz.sh

docs: ## the manual as a searchable site; prints where
	@scripts/docs.sh

rocksdb: ## the RocksDB library of release builds, compiled once per machine
	@scripts/setup.sh
	@library=$$($(ROCKSDB) release) && echo "RocksDB: $$library/lib"

setup: ## the system packages that building needs
	@scripts/setup.sh dev

setup-test: ## the system packages that the tests need
	@scripts/setup.sh test

# The cheap checks first: a wrong space should not cost a build.
fmt-check:
	@$(MAKE) --no-print-directory fmt RUSTFMT_FLAGS=--check

# Stable rustfmt accepts imports_granularity on the command line, but not in rustfmt.toml.
fmt: ## format the Rust code, and group its imports by module
	@cargo fmt --all -- --config imports_granularity=Module $(RUSTFMT_FLAGS)
	@cargo fmt --manifest-path tests/fuzz/Cargo.toml -- --config imports_granularity=Module $(RUSTFMT_FLAGS)
	@cargo fmt --manifest-path tests/loom/Cargo.toml -- --config imports_granularity=Module $(RUSTFMT_FLAGS)

tidy:
	@$(IN_MIRROR) cargo run --quiet -p quorate-tidy

clippy:
	@$(ROCKSDB) debug >/dev/null
	@$(IN_MIRROR) scripts/progress.sh 'Running clippy' 10 cargo clippy --workspace --all-targets $(ALL_PROGRAMS) -- $(CLIPPY_FLAGS)
	@$(IN_MIRROR) cargo clippy --quiet --locked --manifest-path tests/loom/Cargo.toml --all-targets -- $(CLIPPY_FLAGS)

# With the examples, cargo selects the same features as for clippy and reuses its work on the dependencies.
doc:
	@RUSTDOCFLAGS="-D warnings" $(IN_MIRROR) cargo doc --workspace --no-deps --lib --bin quorate --examples $(ALL_PROGRAMS)

lint:
	@scripts/lint.py
