#!/usr/bin/env bash
# The linker of scripts/portable.sh. A static program gets the system's glibc, and any other one that of the toolchain.
#
# `cargo rustc -- -Clinker=...` cannot make this choice, because RUSTFLAGS overrides it.
set -euo pipefail
for argument; do
    [[ $argument != -static && $argument != -static-pie ]] || exec "$STATIC_LINKER" "$@"
done
exec "$CC" "$@"
