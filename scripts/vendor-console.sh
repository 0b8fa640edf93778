#!/usr/bin/env bash
# Copies the web console's libraries from their npm packages into the repository, so that building Quorate
# needs no Node.js. To upgrade one, change its version here and in scripts/lint.py, which checks against its types.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../crates/app/console/assets/vendor"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

vendor() { # package, version, files...
    npm pack --silent --pack-destination "$work" "$1@$2" >/dev/null
    mkdir "$work/$1"
    tar -xzf "$work/$1-$2.tgz" -C "$work/$1" --strip-components=1
    for file in "${@:3}"; do
        install -m 644 "$work/$1/$file" .
    done
    printf '== %s %s ==\n\n%s\n\n' "$1" "$2" "$(<"$work/$1/LICENSE")" >>"$work/LICENSE"
}

vendor uplot 1.6.32 dist/uPlot.iife.min.js dist/uPlot.min.css
vendor preact 10.29.8 dist/preact.umd.js hooks/dist/hooks.umd.js
head -n -1 "$work/LICENSE" >LICENSE
sha256sum -- LICENSE *.css *.js >SHA256SUMS
