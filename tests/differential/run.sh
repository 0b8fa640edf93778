#!/usr/bin/env bash
# Starts Apache Cassandra and one Quorate node on loopback, and runs compare.py against both. Run it through
# scripts/mirror.sh. With `transactions` as the first argument, it starts Cassandra 6 and runs compare_transactions.py.
# Other arguments go to that script. DIFFERENTIAL_NETWORK selects other loopback addresses, and QUORATE_BIN
# another binary than the development build.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
readonly network=${DIFFERENTIAL_NETWORK:-127.0.249}
readonly address=$network.1 host=$network.2
test=statements script=compare.py
if [[ ${1:-} == transactions ]]; then
    test=transactions script=compare_transactions.py
    shift
fi
cargo server --quiet --example differential_cassandra

work=$(mktemp -d)
export QUORATE_INITIAL_SUPERUSER_PASSWORD=cassandra
"${QUORATE_BIN:-$CARGO_TARGET_DIR/debug/quorate}" serve --set "data_directory=$work/data" --set "listen_address=$host" \
    --set "seeds=$host" --set initial_superuser=cassandra --set user_functions=true --set commit_log_sync=periodic \
    --set "internode_secret=a secret for this test" 2>"$work/log" &
node=$!
coproc CASSANDRA { "$CARGO_TARGET_DIR/debug/examples/differential_cassandra" "$address" "$test"; }
# shellcheck disable=SC2034 # The trap closes this descriptor, which stops Cassandra.
input=${CASSANDRA[1]}
trap 'exec {input}>&-; kill "$node"; wait; rm -rf "$work"' EXIT

read -r python <&"${CASSANDRA[0]}"
until grep -q ' serving' "$work/log"; do
    kill -0 "$node" || { cat "$work/log" && exit 1; }
    sleep 0.1
done
"$python" -B "tests/differential/$script" "$address" "$host" "$@"
