#!/usr/bin/env bash
# Builds the manual with mdBook and prints the path of its first page. Compiles mdBook if it is not installed.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
cache=${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}
PATH=$PATH:$cache/mdbook/bin
command -v mdbook >/dev/null || cargo install mdbook --version 0.5.4 --locked --quiet --root "$cache/mdbook"
mdbook build docs --dest-dir "$cache/manual"
echo "$cache/manual/index.html"
