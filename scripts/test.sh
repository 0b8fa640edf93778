#!/usr/bin/env bash
# Builds every test once and runs them all; ends with the runners' own closing lines. Called by `make test`
# inside scripts/env.sh.
#
# First what computes, then what starts clusters and waits for them: several runners side by side, since
# none of them keeps the processors busy.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
logs=$(mktemp -d)
trap 'rm -rf "$logs"' EXIT

cargo test --workspace --no-run 2>&1 | sed -u '/^  Executable/d'
# A copy that stays as it is, whatever is built meanwhile.
mkdir -p "$(dirname "$QUORATE_BIN")"
cp -f "$CARGO_TARGET_DIR/debug/quorate" "$QUORATE_BIN"

QUORATE_LAST_RELEASE=$(scripts/last-release.sh --path)
export QUORATE_LAST_RELEASE

# One after another, each runner with a log of its own. Prints the closing lines as they come.
run() { # what cargo test takes, a word for each runner
    local what log
    for what in "$@"; do
        log=$(mktemp -p "$logs")
        # shellcheck disable=SC2086 # several words
        cargo test --workspace --no-fail-fast $what >"$log" 2>&1 || echo "$log" >>"$logs/failed"
        summary "$log"
    done
}

# Each runner's name with its counts.
summary() { # log…
    awk '
        /^ +Running /  { name = $NF; gsub(/^.*\/|-[0-9a-f]+\)$/, "", name) }
        /^ +Doc-tests/ { name = "doc-tests of " $2 }
        /^test result: / { print $0 "   [" name "]" }
    ' "$@"
}

inside=(--lib --bins)
for test in crates/*/*/tests/*; do
    inside+=(--test "$(basename "$test" .rs)")
done
run "${inside[*]}" --doc
run "--test drivers -- --skip copies_flights" &
run "--test consistency" "--test durability" &
run "--test membership" "--test cql" &
wait
# These take all that the machine has, and fail when somebody has to wait for long.
run "--test drivers copies_flights" "--test strangers"
RUST_TEST_THREADS=1 run "--test limits"

if [[ -e $logs/failed ]]; then
    while read -r failed; do
        cat "$failed"
    done <"$logs/failed"
fi
echo
grep -ho 'SKIPPED .*' "$logs"/* | sort -u || true
echo "== what the test runners said =="
summary "$logs"/* | sort -k3,3r | awk '
    $4 + $6 + $8 == 0 { next }
    { passed += $4; wrong += $6; ignored += $8; runners++; print }
    END { printf "%d passed; %d failed; %d ignored; in %d runners\n", passed, wrong, ignored, runners }'
[[ ! -e $logs/failed ]]
