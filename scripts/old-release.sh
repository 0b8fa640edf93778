#!/usr/bin/env bash
# Builds a released commit from this repository's history and prints the path of its binary.
#
#   scripts/old-release.sh 0.2.0        by name
#   scripts/old-release.sh efcb19d      by commit
#
# Each release is built once per machine, with its dev profile, into $QUORATE_CACHE/releases/<commit>.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# The name and the commit of every release, oldest first.
readonly releases=(
    "before-levels d5e60021a802cd45a9133c195cc1c81066f7060b"
    "0.1.0 89b6537132a4a3f8109db893cfe62833d943fa08"
    "0.2.0 efcb19d413eda0c51c276e14afd1777ab66f6a97"
    "0.3.0 dfe17b240ae1c54eaa43f4b97ddb39aaf20bdf60"
    "0.4.0 9e61f6ed8c5a43185eaece615481a07627fdf07b" # Its binary calls itself 0.3.0.
    "0.5.0 077455aea2716bc0817c6b3d571c15190766b1e1"
)

commit=
for release in "${releases[@]}"; do
    if (($# == 1)) && [[ $1 == "${release% *}" || (${#1} -ge 7 && ${release#* } == "$1"*) ]]; then
        commit=${release#* }
    fi
done
if [[ -z $commit ]]; then
    echo "usage: scripts/old-release.sh <name-or-commit>, one of:" >&2
    printf '  %s\n' "${releases[@]}" >&2
    exit 2
fi

cache=${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}/releases
program=$cache/$commit/quorate

build() {
    if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
        echo "commit $commit is not in this clone; run: git fetch --unshallow" >&2
        exit 1
    fi
    # A release runs with RocksDB built from source, as it was shipped.
    if git cat-file -e "$commit:crates/io/storage/rocksdb/library.sh" 2>/dev/null; then
        # From 0.5.0, a release has its own sys crate, whose debug builds would download another version.
        export QUORATE_ROCKSDB=source
    else
        # Sets the ROCKSDB_* variables for the published sys crate. These releases use the same version as this one.
        local environment
        environment=$(crates/io/storage/rocksdb/build.sh --env)
        eval "$environment"
    fi
    # The releases share a target directory, so that dependencies are compiled once. Cargo detects
    # changes by modification time: tar -m makes these sources newer than the previous build.
    rm -rf "$cache/source"
    mkdir "$cache/source"
    git archive "$commit" | tar -x -m -C "$cache/source"
    (
        cd "$cache/source"
        CARGO_TARGET_DIR=$cache/target CARGO_INCREMENTAL=0 QUORATE_COMMIT=${commit:0:8} \
            CARGO_PROFILE_DEV_OPT_LEVEL=0 CARGO_PROFILE_DEV_DEBUG=false \
            cargo build --locked -p quorate
    )
    install -D --strip "$cache/target/debug/quorate" "$program.partial"
    mv "$program.partial" "$program"
    rm -rf "$cache/source"
}

if [[ ! -x $program ]]; then
    mkdir -p "$cache"
    # Tests may call this script concurrently.
    exec 9>"$cache/lock"
    flock 9
    [[ -x $program ]] || build >&2
fi
echo "$program"
