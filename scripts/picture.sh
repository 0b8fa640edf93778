#!/usr/bin/env bash
# Makes docs/receipt.svg: a cluster of three that has lost a node, as its own programs show it.
# Needs QUORATE_BIN, and python3 for the drawing. Listens on 127.0.0.1 to 127.0.0.3 only.
set -euo pipefail
: "${QUORATE_BIN:?the path of the quorate binary}"
here=$(cd "$(dirname "$0")/.." && pwd)
work=$(mktemp -d)
cd "$work"
"$QUORATE_BIN" dev 3 2>started &
cluster=$!
trap 'kill "$cluster" 2>/dev/null; wait "$cluster" 2>/dev/null; rm -rf "$work"' EXIT
until grep -q 'open a shell' started; do sleep 0.1; done

show() { # command line: shown, and run
    printf '\n$ %s\n' "$*"
    eval "${*/#quorate/\"\$QUORATE_BIN\"}"
}
quietly() { "$QUORATE_BIN" shell -e "$1" >/dev/null; }
quietly "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3};
         CREATE TABLE shop.items (id int PRIMARY KEY, price int);
         INSERT INTO shop.items (id, price) VALUES (7, 300);"
"$QUORATE_BIN" dev stop 3
sleep 2
{
    show "quorate admin status"
    show "quorate shell --consistency QUORUM -e 'EXPLAIN CONSISTENCY SELECT * FROM shop.items WHERE id = 7'"
} | python3 "$here/scripts/picture.py" >"$here/docs/receipt.svg"
