#!/usr/bin/env bash
# Runs a build step. Unless it ends quickly, prints an estimate of its duration, and then a line every minute.
#
#   scripts/progress.sh DESCRIPTION CPU_MINUTES COMMAND...
#
# CPU_MINUTES is the step's cost from an empty cache on a recent AMD EPYC. Older processors need twice as long.
# Few crates can be compiled side by side at the end of a build, so more than four cores help little.
set -euo pipefail
description=$1 cpu_minutes=$2

# Ends when the step closes its standard input.
report() {
    local cores minutes pause=15
    cores=$(nproc)
    ((cores <= 4)) || cores=4
    minutes=$(((cpu_minutes + cores - 1) / cores))
    while read -r -t "$pause" || (($? > 128)); do
        # Erases cargo's progress bar, which cargo then draws again.
        [[ ! -t 2 ]] || printf '\r\033[K'
        printf '== %s: %d:%02d so far; expect %d to %d minutes the first time, and less later\n' \
            "$description" $((SECONDS / 60)) $((SECONDS % 60)) "$minutes" $((2 * minutes))
        pause=60
    done
}

exec 9> >(report >&2)
"${@:3}" 9>&-
