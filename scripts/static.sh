#!/usr/bin/env bash
# Builds the release binary with glibc inside, for the image: target/dist/static/quorate, stripped, and beside it
# quorate.full with its symbols. Called inside scripts/env.sh.
#
# Machines get the other one (release.sh): their glibc may look names up by libraries of its own, which this one must not load.
set -euo pipefail
folder=${DIST_DIR:-$CARGO_TARGET_DIR/dist}/static

cargo rustc --release -p quorate --bin quorate -- -C target-feature=+crt-static
install -D "$CARGO_TARGET_DIR/${CARGO_BUILD_TARGET:-.}/release/quorate" "$folder/quorate.full"
install --strip "$folder/quorate.full" "$folder/quorate"
