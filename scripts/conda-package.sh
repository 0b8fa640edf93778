#!/usr/bin/env bash
# Downloads a conda-forge package for x86-64, verifies it, and unpacks it without its dependencies.
#
#   scripts/conda-package.sh PACKAGE SHA256 DIRECTORY [MEMBER...]
#
# The name of a package that suits every machine begins with `noarch/`.
set -euo pipefail
package=${1#noarch/} sha256=$2 directory=$3 platform=linux-64
[[ $1 != noarch/* ]] || platform=noarch
archive=$directory/$package.conda

mkdir -p "$directory"
trap 'rm -f "$archive"' EXIT
[[ -t 2 ]] && progress=--progress-bar || progress=--silent
# A stalled download must fail, so that the caller can do without it.
curl "$progress" --show-error --fail --location --connect-timeout 20 --speed-limit 1000 --speed-time 60 \
    --output "$archive" "https://conda.anaconda.org/conda-forge/$platform/$package.conda"
if [[ $(sha256sum <"$archive") != "$sha256  -" ]]; then
    echo "the downloaded package $package does not have the expected checksum" >&2
    exit 1
fi
unzip -p "$archive" "pkg-$package.tar.zst" | tar --zstd --no-same-owner -x -C "$directory" "${@:4}"
