#!/usr/bin/env bash
# Installs a toolchain for x86-64 machines into the cache, unless it is there, and prints its directory.
#
#   scripts/toolchain.sh amd64     GCC, with the headers and libraries of glibc 2.28
#   scripts/toolchain.sh arm64     the same as a cross compiler
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
name=${1:?usage: scripts/toolchain.sh amd64|arm64}
cache=${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}/toolchains

die() {
    echo "toolchain: $*" >&2
    exit 1
}

packages=$(awk -v name="$name" '$1 == name { print $2, $3 }' "$here/toolchains.txt")
[[ -n $packages ]] || die "there is no toolchain '$name'; choose amd64 or arm64"
[[ $(uname -m) == x86_64 ]] || die "the toolchain $name runs only on x86-64 machines"
# A new directory for other packages makes cargo compile everything again.
directory=$cache/$name-$(sha256sum <<<"$packages" | cut -c 1-12)

mkdir -p "$cache"
exec 9>"$cache/$name.lock"
flock 9
if [[ ! -d $directory ]]; then
    echo "toolchain: installing $directory" >&2
    rm -rf "$directory.partial"
    while read -r package sha256; do
        "$here/conda-package.sh" "$package" "$sha256" "$directory.partial"
    done <<<"$packages"
    # This file would add a search path of conda's build machine to every program.
    rm -f "$directory.partial"/lib/gcc/*/*/specs
    mv "$directory.partial" "$directory"
fi
echo "$directory"
