#!/usr/bin/env bash
# Runs many seeds of the simulator, on all processors: soak.sh FROM..TO [transactions|feeds].
# Prints what failed, and how many did not.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
first=${1%..*} last=${1#*..}
case ${2:-} in
    '') workload=--drawn-scenarios ;;
    transactions | feeds) workload=--$2 ;;
    *) echo "soak: WORKLOAD is '$2'; set it to 'transactions' or 'feeds', or unset it" >&2 && exit 2 ;;
esac
cargo build --quiet --profile soak -p quorate-sim
logs=$(mktemp -d)
trap 'rm -rf "$logs"' EXIT

count=$(nproc)
share=$(((last - first + count - 1) / count))
for ((from = first; from < last; from += share)); do
    to=$((from + share < last ? from + share : last))
    "$CARGO_TARGET_DIR/soak/quorate-sim" "$workload" --seeds "$from..$to" >"$logs/$from" || true &
done
wait
grep -hA40 '^  [a-z]' "$logs"/* | grep -v '^seed ' || true
grep -h 'panicked$' "$logs"/* || true
ran=$(cat "$logs"/* | grep -c '^seed ') || true
failed=$(cat "$logs"/* | grep -cE '^  cargo run|panicked$') || true
echo "$ran of $((last - first)) seeds ran"
echo "seeds: $((ran - failed)) passed, $failed failed"
[[ $ran -eq $((last - first)) && $failed -eq 0 ]]
