#!/usr/bin/env bash
# Shortens builds of the dev profile in ways that cargo's profiles cannot express.
#
# .cargo/config.toml makes cargo call this script in place of rustc for the workspace's own crates.
set -euo pipefail

# Test programs compile without optimization, which takes about a quarter of the time. Their libraries keep it.
case " $* " in
    # These tests would lose more time running than they gain.
    *" --crate-name quorate_paxos "* | *" --crate-name seeds "*) ;;
    *" --test "*) set -- "${@/#opt-level=[12]/opt-level=0}" ;;
esac

# Cargo.toml explains why the profile does not set this.
[[ " $* " != *" --out-dir "*/debug/* ]] || set -- "$@" -C lto=off

# Most checkouts are compiled only once, so a crate records incremental state from its second compilation on.
arguments=("$@")
for index in "${!arguments[@]}"; do
    case ${arguments[index]} in
        --crate-name) crate=${arguments[index + 1]} ;;
        --out-dir) directory=${arguments[index + 1]} ;;
        extra-filename=*) suffix=${arguments[index]#*=} ;;
        incremental=*) incremental=$index ;;
    esac
done
if [[ -v incremental && ! -e $directory/$crate${suffix:-}.d ]]; then
    unset 'arguments[incremental - 1]' 'arguments[incremental]'
fi
exec "${arguments[@]}"
