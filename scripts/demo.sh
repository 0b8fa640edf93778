#!/usr/bin/env bash
# Loads real flights into three nodes at QUORUM, kills one node half way, and shows that it gets every row back.
#
# Needs QUORATE_BIN, which `make demo` sets. The cluster is temporary and uses free ports on loopback addresses.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
quorate=$(realpath "${QUORATE_BIN:?the path of the quorate binary}")
# The demo waits for states, so that a slow machine delays it but does not make it fail.
readonly timeout_seconds=600

say() { printf '\n== %s\n' "$*"; }

fail() {
    echo "demo: $*" >&2
    exit 1
}

# Prints a field of the cluster's description.
node_field() { # node, field
    grep -oE "\"$2\":\"?[^\",}]+" <<<"$QUORATE_DEV_JSON" | sed -nE "$1s/^[^:]*:\"?//p"
}

admin() { # node, arguments
    "$quorate" admin --host "$(node_field "$1" grpc)" "${@:2}"
}

cql() { # node, consistency level, arguments
    "$quorate" shell --host "$(node_field "$1" grpc)" --consistency "$2" \
        --connect-timeout "$timeout_seconds" --request-timeout "$timeout_seconds" "${@:3}"
}

load() { # file
    cql 1 QUORUM -e "COPY demo.flights FROM '$1' WITH HEADER = TRUE AND NULL = 'NA' AND SKIPNULLS = TRUE"
}

rows_on_node_1() {
    admin 1 --output json tablestats demo.flights | sed -n 's/.*"rows_estimated": *\([0-9]*\).*/\1/p'
}

has_hints() {
    [[ $(admin 1 --output json listpendinghints && admin 2 --output json listpendinghints) =~ \"hints\":\ *[1-9] ]]
}

check_count() { # label, node, consistency level
    local counted
    counted=$(cql "$2" "$3" --format csv -e 'SELECT flight FROM demo.flights' | tail -n +2 | wc -l)
    printf '%-32s %s\n' "$1" "$counted"
    [[ $counted == "$rows" ]] || fail "expected $rows rows"
}

run_steps() {
    work=$(mktemp -d)
    trap 'jobs -p | xargs -r kill; wait; rm -rf "$work"' EXIT
    # COPY writes its resume and error files into the current directory.
    cd "$work"
    gzip -dc "$here/demo/flights.csv.gz" >flights.csv
    rows=$(($(wc -l <flights.csv) - 1))
    admin 1 status

    say "Loading the flights that left New York in 2013 at QUORUM; node 3 is killed half way"
    (
        until (($(rows_on_node_1) + 0 >= rows / 2)) || [[ -e loaded ]]; do sleep 1; done
        kill -KILL "$(node_field 3 pid)"
    ) &
    load flights.csv
    touch loaded
    wait $!

    say "Node 3 starts again, and the other nodes send it the writes that it missed"
    "$quorate" dev start 3
    while has_hints; do sleep 1; done
    printf '%-32s %s\n' "rows in the file:" "$rows"
    check_count "rows counted at QUORUM:" 1 QUORUM

    say "Nodes 1 and 2 stop, so only node 3 can answer"
    "$quorate" dev stop 1 2>stopped || fail "$(<stopped)"
    "$quorate" dev stop 2 2>stopped || fail "$(<stopped)"
    check_count "rows counted on node 3 alone:" 3 ONE
}

if [[ ${1:-} == --steps ]]; then
    run_steps
    exit
fi

say "Starting three nodes, and creating a table with three replicas"
settings=(--set phi_threshold=200 --set hint_bytes_per_second=64MiB)
for kind in read write range metadata; do
    settings+=(--set "${kind}_timeout_ms=${timeout_seconds}s")
done
"$quorate" dev 3 --temporary --free-ports --init "$here/demo/schema.cql" "${settings[@]}" -- "$here/demo.sh" --steps

say "No row was lost. To continue:"
cat <<'TEXT'
make dev       start a cluster that keeps its data, then follow docs/start/tutorial.md
make test      run the tests
make install   build the release binary and install it
make tour      watch nodes join, leave and be replaced, and a backup be restored
TEXT
