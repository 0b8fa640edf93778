#!/usr/bin/env bash
# Runs the benchmarks that docs/performance.md reports, against one binary. `make figures` calls this script.
#
#   benches/figures.sh PROGRAM [STEP...]
#
# The output of each step is kept for this binary and processor, and a later call skips the steps that have passed.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
(($#)) || { echo "usage: benches/figures.sh PROGRAM [STEP...]" >&2 && exit 2; }
QUORATE_BENCH_BIN=$(realpath -e "$1")
export QUORATE_BENCH_BIN
shift

# These benchmarks are only clients, so the largest crate of the server need not be optimized.
client=(cargo bench -p quorate-benches --config profile.release.package.quorate-node.opt-level=0 --bench)
bench() { "${client[@]}" "$1" -- "${@:2}"; }

step_application() {
    bench compare "application "{"point read","series: 100 in the middle",update,insert,"series: append"}
}
step_requests() { bench compare "requests "{"write, one at a time","batch, 100","logged batch","write 1 MiB"}; }
# The compactions that follow large writes would lower the peak rate, so this step has its own servers.
step_overload() { bench compare "requests write a row" overload; }
step_queue() { bench compare queue; }
step_goodput() { bench native overload; }
step_cluster() { bench cluster start three conditional; }
step_native() { bench native three connections; }
step_consistency() { QUORATE_BENCH_SECONDS=1 bench consistency; }
step_transactions() { bench compare "transactions "{costs,recovery}; }
step_feed() { QUORATE_BENCH_SECONDS=4 bench feed; }
step_kafka() { tests/kafka/run.sh "${client[@]}" feed -- kafka; }
step_indexes() { QUORATE_BENCH_VECTORS=50000 bench indexes matches building large; }
step_views() { QUORATE_VIEW_ROWS=20000 bench views; }
step_driver() { bench driver; }
step_size() { bench growth curve; }
step_history() { bench growth "queue trims" "deleted rows"; }
step_bootstrap() { bench elastic clients; }
step_repair() { bench elastic repair; }
step_scale() { bench scale sizing incremental delay; }
step_import() { QUORATE_BENCH_ROWS=50000 bench import large; }
step_backup() { bench backup undrop jobs clients archive; }
step_encryption() { bench encryption; }
step_levels() { QUORATE_BENCH_SECONDS=8 bench native "service levels"; }

steps=("$@")
((${#steps[@]})) || mapfile -t steps < <(compgen -A function step_ | sed 's/^step_//')
for step in "${steps[@]}"; do
    declare -F "step_$step" >/dev/null || { echo "there is no step '$step'; see benches/figures.sh" >&2 && exit 2; }
done
processor=$(lscpu | grep -E '^(Model name|CPU family|Model|CPU\(s\)):')
results=$CARGO_TARGET_DIR/figures/$(cat "$QUORATE_BENCH_BIN" - <<<"$processor" | sha256sum | cut -c1-12)
mkdir -p "$results"
echo "$processor" >"$results/processor"
failures=0
for step in "${steps[@]}"; do
    [[ ! -e $results/$step.md ]] || continue
    SECONDS=0
    if "step_$step" >"$results/$step.partial" 2>"$results/$step.log"; then
        mv "$results/$step.partial" "$results/$step.md"
        echo "$step took $SECONDS s"
    else
        echo "$step failed; see $results/$step.log"
        failures=$((failures + 1))
    fi
done
echo "the results are in $results"
((failures == 0))
