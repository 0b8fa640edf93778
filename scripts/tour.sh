#!/usr/bin/env bash
# A cluster of three at work: loads real data, loses a node half way, gets it back whole, moves money
# in transactions while a node is killed, grows, shrinks, replaces a node.
# It ends by undoing a DROP TABLE, restoring a backup into a smaller cluster, and making a stale read safe.
# Needs QUORATE_BIN (make tour sets it). Listens on 127.0.0.1 to 127.0.0.5 only; everything it
# starts it stops, and its data goes when it ends.
set -euo pipefail

: "${QUORATE_BIN:?the path of the quorate binary}"
here=$(cd "$(dirname "$0")" && pwd)
QUORATE_BIN=$(realpath "$QUORATE_BIN")
work=$(mktemp -d)
# COPY writes its resume and error files into the current directory.
cd "$work"
declare -A pids=()
mkdir "$work/backups"
(umask 077 && head -c 32 /dev/urandom | base64 >"$work/backup.key")
repositories="{ demo = { url = 'file://$work/backups', key_files = ['$work/backup.key'] } }"

cleanup() {
    # Else the writer would go on, into whatever cluster comes next at these addresses.
    touch "$work/enough"
    for pid in $(jobs -p); do
        [ "$pid" = "${writer:-}" ] || kill -TERM "$pid" 2>/dev/null || true
    done
    wait
    rm -rf "$work"
}
trap cleanup EXIT

say() { printf '\n== %s\n' "$*"; }
quietly() { "$@" >/dev/null 2>&1; }
shell() { "$QUORATE_BIN" shell --host "127.0.0.$1:9160" "${@:2}"; }
admin() { "$QUORATE_BIN" admin --host "127.0.0.$1:9160" "${@:2}"; }

# Gossip is five times as frequent as by default, so the threshold is five times as high: a silent node is down after 18 s.
start() { # number, flags
    "$QUORATE_BIN" serve --set "data_directory=$work/node$1" --set "listen_address=127.0.0.$1" \
        --set authentication=false --set seeds=127.0.0.1:7000 --set "rack=rack$1" --set cluster_name=demo --set "repositories=$repositories" \
        --set stop_delay_ms=0 --set gossip_interval_ms=200 --set phi_threshold=40 --set hint_dispatch_interval_ms=1000 \
        --set hint_bytes_per_second=67108864 --set disk_free_bytes_min=8388608 "${@:2}" >"$work/node$1.said" 2>>"$work/node$1.log" &
    pids[$1]=$!
}

stop() { # signal number
    kill "-$1" "${pids[$2]}"
    wait "${pids[$2]}" 2>/dev/null || true
    unset "pids[$2]"
}

until_true() { # seconds, command...
    local ends=$((SECONDS + $1))
    until quietly "${@:2}"; do
        if ((SECONDS >= ends)); then
            echo "gave up after $1 s: ${*:2}" >&2
            tail -n 20 "$work"/node*.log >&2
            exit 1
        fi
        sleep 0.2
    done
}

up() { # number, how many it must see up; somebody else's node at its address would not do
    grep -q '^serving ' "$work/node$1.said" &&
        [ "$(admin "$1" --output json status | grep -o '"up": *true' | wc -l)" -eq "$2" ]
}
no_hints() { ! admin 1 --output json listpendinghints | grep -q '"hints": *[1-9]' \
    && ! admin 2 --output json listpendinghints | grep -q '"hints": *[1-9]'; }
count() { shell "$1" --consistency "$2" --request-timeout 60 --format csv -e 'SELECT count(*) FROM demo.flights' | tail -n 1; }
same() { # what, number: as many rows as were loaded, whoever has come or gone
    local counted
    counted=$(count "$2" QUORUM)
    printf '%-38s %s\n' "$1" "$counted"
    if [ "$counted" != "$rows" ]; then
        echo "rows were lost on the way" >&2
        exit 1
    fi
}

say "three nodes, each a process of its own"
for number in 1 2 3; do start "$number"; done
for number in 1 2 3; do until_true 30 up "$number" 3; done
admin 1 status

say "a keyspace with three replicas, and a table"
shell 1 --file "$here/demo/schema.cql"

say "COPY of 336,776 flights at QUORUM; node 3 is killed half way and started again"
gzip -dc "$here/demo/flights.csv.gz" >"$work/flights.csv"
rows=$(($(wc -l <"$work/flights.csv") - 1))
(
    # Half way: when node 1 holds about half of the rows.
    while :; do
        held=$(admin 1 --output json tablestats demo.flights | sed -n 's/.*"rows_estimated": *\([0-9]*\).*/\1/p' | head -n 1)
        if ((${held:-0} >= rows / 2)); then break; fi
        sleep 0.1
    done
    kill -KILL "${pids[3]}"
    echo "killed" >"$work/killed"
) &
watcher=$!
shell 1 --consistency QUORUM --request-timeout 20 -e "COPY demo.flights FROM '$work/flights.csv' WITH HEADER = TRUE AND NULL = 'NA' AND SKIPNULLS = TRUE"
wait "$watcher"
wait "${pids[3]}" 2>/dev/null || true
unset 'pids[3]'
echo "node 3 was killed while the rows were loading"
admin 1 listpendinghints

say "node 3 starts again and gets what it missed"
start 3
until_true 60 up 3 3
until_true 120 no_hints
echo "rows in the file:                      $rows"
same "rows counted at QUORUM:" 1

say "node 3 alone: the other two are stopped, so level ONE can only mean node 3"
stop TERM 1
stop TERM 2
alone=$(count 3 ONE)
echo "rows counted on node 3 alone:          $alone"
for number in 1 2; do start "$number"; done
for number in 1 2 3; do until_true 30 up "$number" 3; done
if [ "$alone" != "$rows" ]; then
    echo "node 3 lacks rows" >&2
    exit 1
fi

# Moves money between random accounts through one node, until the bank closes. A transfer through a dead node fails.
teller() { # number
    local payer payee amount
    until [ -e "$work/closed" ]; do
        payer=$((RANDOM % 10))
        payee=$(((payer + 1 + RANDOM % 9) % 10))
        amount=$((1 + RANDOM % 50))
        if quietly shell "$1" --consistency QUORUM -e "BEGIN TRANSACTION
            LET payer = (SELECT balance FROM demo.accounts WHERE id = $payer);
            IF payer.balance >= $amount THEN
                UPDATE demo.accounts SET balance -= $amount WHERE id = $payer;
                UPDATE demo.accounts SET balance += $amount WHERE id = $payee;
            END IF
            COMMIT TRANSACTION"; then
            echo >>"$work/transfers"
        else
            sleep 0.2
        fi
    done
}
transfers() { wc -l <"$work/transfers"; }
has_transfers() { (($(transfers) >= $1)); }
accounts='0, 1, 2, 3, 4, 5, 6, 7, 8, 9'
same_total() { # what, number: reads all balances in one transaction
    local balances total
    balances=$(shell "$2" --consistency QUORUM --request-timeout 20 --format csv \
        -e "BEGIN TRANSACTION SELECT balance FROM demo.accounts WHERE id IN ($accounts); COMMIT TRANSACTION" |
        grep -o '^-\?[0-9]\+' | paste -sd +)
    total=$((balances))
    printf '%-38s %s = %s\n' "$1" "$total" "$balances"
    if [ "$total" != 1000 ]; then
        echo "the total was 1000 at the start" >&2
        exit 1
    fi
}

say "transactions move money between ten accounts; node 3 is killed while it coordinates some of them"
shell 1 --consistency QUORUM -e "
CREATE TABLE demo.accounts (id int PRIMARY KEY, balance int) WITH transactional_mode = 'full';
UPDATE demo.accounts SET balance = 100 WHERE id IN ($accounts);"
same_total "total at the start:" 1
: >"$work/transfers"
tellers=()
for number in 1 2 3 3; do
    teller "$number" &
    tellers+=($!)
done
until_true 120 has_transfers 100
same_total "total during the transfers:" 2
stop KILL 3
until_true 120 has_transfers $(($(transfers) + 100))
same_total "total while node 3 is dead:" 1
start 3
for number in 1 2 3; do until_true 60 up "$number" 3; done
touch "$work/closed"
wait "${tellers[@]}"
same_total "total after $(transfers) transactions:" 3

# Counts again and again while a command runs: each time it must be as many as were loaded.
meanwhile() { # what, node to ask, command...
    local counted=0 failed=0 now working
    "${@:3}" &
    working=$!
    while kill -0 "$working" 2>/dev/null; do
        # On a busy machine one may take longer than a request may.
        now=$(count "$2" QUORUM) || { failed=$((failed + 1)) && continue; }
        if [ "$now" != "$rows" ]; then
            echo "$now rows were counted meanwhile, expected $rows" >&2
            exit 1
        fi
        counted=$((counted + 1))
    done
    wait "$working"
    if [ "$counted" = 0 ]; then
        echo "no count came to its end meanwhile" >&2
        exit 1
    fi
    printf '%-38s %s, each of %s times; %s failed\n' "$1" "$rows" "$counted" "$failed"
}
# Writes all flights once more, as long as the cluster changes.
write_on() {
    until [ -e "$work/enough" ]; do
        shell 1 --consistency QUORUM --request-timeout 20 \
            -e "COPY demo.flights FROM '$work/flights.csv' WITH HEADER = TRUE AND NULL = 'NA' AND SKIPNULLS = TRUE" || touch "$work/failed"
    done >"$work/again" 2>&1
}
all_up() { for number in "${@:2}"; do until_true 300 up "$number" "$1"; done; }

say "a fourth and a fifth node join while the flights are written once more"
write_on &
writer=$!
for number in 4 5; do start "$number"; done
meanwhile "rows counted at QUORUM meanwhile:" 1 all_up 5 4 5
same "rows counted at QUORUM, on node 4:" 4

say "node 2 leaves"
meanwhile "rows counted at QUORUM meanwhile:" 1 admin 2 leave
stop TERM 2
same "rows counted at QUORUM, on node 5:" 5

say "node 3 is lost, with its disk; another one takes its place"
lost=$(admin 1 --output json status | grep -o '"address":"127.0.0.3:7000"[^}]*"host_id":"[^"]*"' | sed 's/.*"host_id":"//; s/"//')
stop KILL 3
rm -rf "$work/node3"
start 3 --replace "$lost"
meanwhile "rows counted at QUORUM meanwhile:" 1 all_up 4 3
touch "$work/enough"
wait "$writer"
tail -n 1 "$work/again"
if [ -e "$work/failed" ]; then
    echo "a write failed meanwhile" >&2
    exit 1
fi
admin 1 status
same "rows counted at QUORUM, on node 3:" 3

say "three queries"
shell 4 --consistency QUORUM -e "
SELECT carrier, flight, dest, dep_delay, arr_delay FROM demo.flights
  WHERE origin = 'JFK' AND month = 7 AND day = 4 AND time_hour >= '2013-07-04 12:00:00+0000' LIMIT 5;
SELECT count(*), avg(arr_delay), max(arr_delay) FROM demo.flights WHERE origin = 'LGA' AND month = 12 AND day = 24;
SELECT origin, month, day, count(*), avg(dep_delay) FROM demo.flights WHERE origin IN ('EWR', 'JFK', 'LGA')
  AND month = 1 AND day = 1 GROUP BY origin, month, day;"

say "what a read delivered: its receipt"
shell 4 --consistency QUORUM -e "EXPLAIN CONSISTENCY SELECT * FROM demo.flights WHERE origin = 'EWR' AND month = 2 AND day = 14;"

say "the table is dropped by mistake, and brought back"
shell 1 -e "DROP TABLE demo.flights"
admin 1 snapshot list
admin 1 undrop demo.flights
same "rows counted at QUORUM, on node 4:" 4

say "an encrypted backup of the four nodes is restored into a new cluster of two"
admin 1 backup init demo
admin 1 backup run demo
for number in 1 3 4 5; do stop KILL "$number"; done
rm -rf "$work"/node*
for number in 1 2; do start "$number" --set hinted_handoff=false; done
all_up 2 1 2
admin 1 restore demo --replication "{'class': 'NetworkTopologyStrategy', 'dc1': 2}"
same "rows counted at QUORUM, on node 2:" 2
same_total "total of the restored accounts:" 2

say "a stale read: the gate changes from A1 to B7 while node 2 is down, and this cluster stores no hints"
shell 1 --consistency ALL -e "
CREATE TABLE demo.gates (flight int PRIMARY KEY, gate text);
UPDATE demo.gates SET gate = 'A1' WHERE flight = 1545;"
stop TERM 2
shell 1 --consistency ONE -e "UPDATE demo.gates SET gate = 'B7' WHERE flight = 1545"
start 2 --set hinted_handoff=false
all_up 2 1 2
# Reads the gate at ONE through node 2 into a file, and succeeds if it is the expected one.
read_gate() { # expected gate, clause
    local query="SELECT gate FROM demo.gates WHERE flight = 1545 $2"
    { echo "$query" && shell 2 --consistency ONE -e "RECEIPT ON; $query"; } >"$work/gate"
    grep -qw "$1" "$work/gate"
}
# Node 2 forwards its reads until gossip shows that no hints are waiting for it.
until_true 30 read_gate A1 ""
cat "$work/gate"

say "the same read with a staleness bound: node 2 cannot prove that it is current, so node 1 is asked"
# The bound covers only writes that are older than the bound.
sleep 0.2
read_gate B7 "USING MAX_STALENESS 200ms" || { cat "$work/gate" >&2 && exit 1; }
cat "$work/gate"
say "done"
