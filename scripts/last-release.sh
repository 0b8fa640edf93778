#!/usr/bin/env bash
# Builds the last release from this repository's history, once per machine, and prints its path; with --path only that.
# The test of upgrades runs it beside this build. Called inside scripts/env.sh.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
readonly version=0.2.0 commit=efcb19d413eda0c51c276e14afd1777ab66f6a97
program=$QUORATE_CACHE/releases/$version/quorate

if [[ ${1:-} != --path && ! -x $program ]]; then
    sources=$(mktemp -d)
    trap 'rm -rf "$sources"' EXIT
    git archive "$commit" | tar -x -m -C "$sources"
    # Without debug information, as here: libraries that have the same features in both are not compiled again.
    (cd "$sources" && env -u ROCKSDB_LIB_DIR CARGO_PROFILE_DEV_DEBUG=false deploy/env.sh cargo build --locked -p quorate) >&2
    install -D --strip "$CARGO_TARGET_DIR/debug/quorate" "$program.partial"
    mv "$program.partial" "$program"
fi
echo "$program"
