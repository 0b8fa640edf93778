#!/usr/bin/env bash
# Checks that the Rust driver compiles for macOS and Windows, without a warning. Nothing is linked or run.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
eval "$(scripts/env.sh)"
scripts/setup.sh desktop
export RUSTFLAGS=-Dwarnings CARGO_TARGET_DIR=$CARGO_TARGET_DIR/desktop

# ring's build script would need each system's C compiler and headers. Cargo skips a script whose output is configured.
ring=$(sed -n '/^name = "ring"$/{n;s/^version = "\(.*\)"$/\1/p}' Cargo.lock)
arguments=()
for target in aarch64-apple-darwin x86_64-pc-windows-msvc; do
    arguments+=(--target "$target" --config "target.$target.ring_core_${ring//./_}_.rustc-link-lib=[]")
done
cargo check --locked -p quorate-client --all-features "${arguments[@]}"
echo "driver-platforms: the driver compiles for macOS and Windows"
