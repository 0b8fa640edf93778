#!/usr/bin/env bash
# Checks that both demos pass on an overloaded machine, and leave no file behind. Needs QUORATE_BIN.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
before=$(git status --porcelain --ignored)
scratch=$(mktemp -d)
busy=()
trap 'kill "${busy[@]}"; wait; rm -rf "$scratch"' EXIT
for _ in 1 2 3 4; do
    timeout 1h sh -c 'while :; do :; done' &
    busy+=($!)
done
TMPDIR=$scratch scripts/demo.sh
TMPDIR=$scratch scripts/tour.sh
diff <(echo "$before") - <<<"$(git status --porcelain --ignored)"
rmdir "$scratch"
