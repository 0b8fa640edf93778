#!/usr/bin/env bash
# The one place that knows where builds go.
#
#   scripts/env.sh cargo test -p quorate-storage     runs a command in this environment
#   eval "$(scripts/env.sh)"                         sets up the shell you are in
#
# CARGO_TARGET_DIR stands outside the checkout, so that a fresh clone on the same
# machine finds the compiled dependencies again. What is set already is respected.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)

export QUORATE_CACHE=${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$QUORATE_CACHE/target}
# scripts/setup.sh installs Go here if the system's is missing or too old, possibly during the command.
[[ :$PATH: == *":$QUORATE_CACHE/go/bin:"* ]] || PATH=$QUORATE_CACHE/go/bin:$PATH

if (($#)); then
    exec "$@"
fi
printf 'export %s=%q\n' QUORATE_CACHE "$QUORATE_CACHE" CARGO_TARGET_DIR "$CARGO_TARGET_DIR" PATH "$PATH"
