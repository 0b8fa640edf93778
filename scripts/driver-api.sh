#!/usr/bin/env bash
# Checks that Rust programs written against a released driver still compile.
#
#   scripts/driver-api.sh               all checks
#   scripts/driver-api.sh api [COMMIT]  compares the API with the latest release, or with COMMIT
#   scripts/driver-api.sh examples      builds released examples, unchanged, against this checkout
#   scripts/driver-api.sh git           builds a crate that depends on HEAD by git URL
#   scripts/driver-api.sh features      tests the driver's optional features
#   scripts/driver-api.sh package       packages the driver and its crates, and builds them from the packages
#
# Needs the repository's history. Tools and build products go to $QUORATE_CACHE. The rules that the
# API check enforces are in docs/decisions/0032-rust-driver.md.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly latest_release=077455ae
# The releases whose examples must build, each with its documents that contain Rust code.
readonly example_releases=(
    "d5e6002"
    "dfe17b2 README.md docs/from-cassandra.md"
    "9e61f6ed crates/app/client/README.md docs/reference/compatibility.md"
    "077455ae crates/app/client/README.md docs/reference/compatibility.md"
)
# Must support the rustdoc JSON format of the toolchain: 61 for Rust 1.100.
readonly semver_checks_version=0.52.0
# Lints that compatible additions to the .proto files trigger in the generated code.
readonly proto_additions='constructible_struct_adds_field|enum_variant_added|trait_method_added|trait_associated_type_added|derive_trait_impl_removed|copy_impl_added'

readonly top=$PWD
readonly cache=${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}
readonly work=$cache/driver-api tool=$cache/tools/cargo-semver-checks-$semver_checks_version
export CARGO_TARGET_DIR=$work/target CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0

fail() {
    echo "driver-api: $*" >&2
    exit 1
}

install_tools() {
    if ! command -v jq >/dev/null; then
        local as_root=()
        [[ $(id -u) == 0 ]] || as_root=(sudo -n)
        { "${as_root[@]}" apt-get update -qq && "${as_root[@]}" apt-get install -y -qq jq; } ||
            fail "jq is required: sudo apt-get install -y jq"
    fi
    if [[ ! -x $tool/bin/cargo-semver-checks ]]; then
        # Its manifest optimizes dependencies even in debug builds, which takes several times as long.
        cargo install --locked --debug --config 'profile.dev.package."*".opt-level=0' \
            --version "$semver_checks_version" --root "$tool" --target-dir "$tool/build" cargo-semver-checks
        rm -rf "$tool/build"
    fi
}

# Prints the path of a directory with the sources of a commit.
sources_of() {
    local commit directory
    commit=$(git rev-parse --verify --quiet "$1^{commit}") ||
        fail "commit $1 is not in this clone; run git fetch --unshallow"
    directory=$work/sources/$commit
    if [[ ! -d $directory ]]; then
        rm -rf "$directory.partial"
        mkdir -p "$directory.partial"
        git archive "$commit" | tar -x -m -C "$directory.partial"
        mv "$directory.partial" "$directory"
    fi
    echo "$directory"
}

# Creates a crate outside the workspace. Arguments: its directory, and the source of its dependency
# on the driver. Other dependencies have the versions of this checkout's Cargo.lock.
new_crate() {
    rm -rf "$1"
    mkdir -p "$1/src"
    touch "$1/src/lib.rs"
    cp Cargo.lock "$1"
    cat >"$1/Cargo.toml" <<EOF
[package]
name = "driver-user"
edition = "2024"

[workspace]

[dependencies]
quorate-client = { $2 }
futures-util = { version = "0.3", default-features = false, features = ["std", "async-await"] }
tokio = { version = "1", features = ["macros", "rt-multi-thread", "time"] }
EOF
}

# Writes the rustdoc JSON of a crate to $work/SIDE/CRATE.json. Arguments: SIDE and CRATE.
document() {
    # JSON output is unstable. Only rustdoc gets RUSTC_BOOTSTRAP, because build scripts react to it.
    printf '#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc "$@"\n' >"$work/rustdoc"
    chmod +x "$work/rustdoc"
    rm -rf "$CARGO_TARGET_DIR/doc"
    RUSTDOC=$work/rustdoc \
        RUSTDOCFLAGS='-Zunstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow' \
        cargo doc --quiet --manifest-path "$work/$1/Cargo.toml" --no-deps --lib -p "${2//_/-}"
    mv "$CARGO_TARGET_DIR/doc/$2.json" "$work/$1/$2.json"
}

# Runs a filter of api.jq on a crate. Arguments: SIDE, CRATE and the filter, in which EXPOSED
# stands for the items of other crates that the driver of that side exposes.
query() {
    jq -r -c -L tests/compatibility/driver "include \"api\"; ${3//EXPOSED/$(<"$work/$1/exposed.json")}" "$work/$1/$2.json"
}

# Prints the crates whose items the driver of one side exposes, and the driver itself.
exposed_crates() {
    jq -r 'map(split("::")[0]) + ["quorate_client"] | unique[]' "$work/$1/exposed.json"
}

# Documents the driver in a source tree and lists its declarations. Arguments: SIDE and the tree.
describe() {
    local crate
    new_crate "$work/$1" "path = \"$2/crates/app/client\""
    document "$1" quorate_client
    echo '[]' >"$work/$1/exposed.json"
    query "$1" quorate_client exposed_paths >"$work/$1/exposed.next"
    mv "$work/$1/exposed.next" "$work/$1/exposed.json"
    for crate in $(exposed_crates "$1"); do
        [[ $crate == quorate_client ]] || document "$1" "$crate"
        # The types of generated fields follow from the descriptors, which `make test` compares.
        [[ $crate == quorate_proto ]] || query "$1" "$crate" 'declarations(EXPOSED)'
    done | LC_ALL=C sort -u >"$work/$1/declarations"
    [[ -s $work/$1/declarations ]] || fail "found no declarations in the rustdoc JSON of $2"
}

# Runs cargo-semver-checks on the exposed part of a crate. Returns 1 if it finds a break.
semver_check() {
    local crate=$1 status=0 report=$work/current/$1.report lints
    [[ -f $work/current/$crate.json ]] || document current "$crate"
    query released "$crate" 'prune(EXPOSED)' >"$work/released/$crate.pruned.json" || fail "cannot prune $crate"
    "$tool/bin/cargo-semver-checks" semver-checks --color never --release-type minor \
        --baseline-rustdoc "$work/released/$crate.pruned.json" \
        --current-rustdoc "$work/current/$crate.json" >"$report" 2>&1 || status=$?
    lints=$(sed -n 's/^--- failure \([a-z0-9_]*\):.*/\1/p' "$report")
    # Exit code 100 means that the check ran and lints failed.
    if [[ $status == 100 && $crate == quorate_proto && -n $lints ]] && ! grep -qvxE "$proto_additions" <<<"$lints"; then
        echo "driver-api: $crate has only protobuf additions (${lints//$'\n'/, })"
    elif [[ $status == 0 ]]; then
        echo "driver-api: $crate passes cargo-semver-checks"
    else
        cat "$report" >&2
        return 1
    fi
}

check_api() {
    local release=${1:-$latest_release} sources crate changed added is_broken=false
    install_tools
    sources=$(sources_of "$release")
    describe released "$sources"
    describe current "$top"
    for crate in $(exposed_crates released); do
        semver_check "$crate" || is_broken=true
    done

    changed=$(LC_ALL=C comm -23 "$work"/{released,current}/declarations)
    if [[ -n $changed ]]; then
        printf 'These declarations of %s were changed or removed:\n%s\n' "$release" "$changed" >&2
        is_broken=true
    fi
    added=$(LC_ALL=C comm -13 "$work"/{released,current}/declarations | sed -n 's/^exhaustive //p')
    if [[ -n $added ]]; then
        printf 'These new types need #[non_exhaustive] or a private field:\n%s\n' "$added" >&2
        is_broken=true
    fi
    if $is_broken; then
        fail "the driver is not compatible with $release"
    fi
    echo "driver-api: all $(wc -l <"$work/released/declarations") declarations of $release are unchanged"
}

# Turns the Rust code blocks of Markdown files into a program with one function for each block.
snippets() {
    cat <<'EOF'
#![allow(unused)]
use quorate_client::*;
fn main() {}
EOF
    awk '
        /^```rust/ { print "async fn snippet_" ++count "(client: Client) -> Result<(), ClientError> {"; inside = 1; next }
        inside && /^```/ { print "Ok(()) }"; inside = 0 }
        inside { print }
        END { exit count == 0 }' "$@"
}

check_examples() {
    local entry words release sources crate=$work/examples
    for entry in "${example_releases[@]}"; do
        read -ra words <<<"$entry"
        release=${words[0]}
        sources=$(sources_of "$release")
        new_crate "$crate" "path = \"$top/crates/app/client\""
        cp -r "$sources/crates/app/client/examples" "$crate"
        if ((${#words[@]} > 1)); then
            (cd "$sources" && snippets "${words[@]:1}") >"$crate/examples/snippets.rs"
        fi
        cargo build --quiet --manifest-path "$crate/Cargo.toml" --examples ||
            fail "the examples of $release do not build"
        echo "driver-api: the examples of $release build: $(cd "$crate/examples" && echo *)"
    done
}

check_git() {
    local crate=$work/git packages
    new_crate "$crate" "git = \"file://$top\", rev = \"$(git rev-parse HEAD)\""
    snippets docs/reference/compatibility.md >"$crate/src/main.rs"
    packages=$(cargo tree --quiet --manifest-path "$crate/Cargo.toml" --edges normal,build --prefix none)
    grep -q '^quorate-client .*(file://' <<<"$packages" || fail "the driver did not come from git"
    if grep -i rocksdb <<<"$packages"; then
        fail "the driver depends on RocksDB"
    fi
    cargo build --quiet --manifest-path "$crate/Cargo.toml" || fail "a crate that depends on the driver by git URL does not build"
    echo "driver-api: a crate that depends on the driver by git URL builds without RocksDB"
}

check_features() {
    cargo test --quiet -p quorate-client --all-features --lib tests::types || fail "the optional features do not work"
}

check_package() {
    cargo package --quiet --allow-dirty -p quorate-types -p quorate-value -p quorate-ring -p quorate-net \
        -p quorate-proto -p quorate-derive -p quorate-client || fail "the driver does not build from its packages"
    echo "driver-api: the driver builds from the packages in $CARGO_TARGET_DIR/package"
}

mkdir -p "$work"
# Checkouts share the work directory.
exec {lock}>"$work/lock"
flock "$lock"

case ${1:-all} in
all)
    check_api
    check_examples
    check_git
    check_features
    check_package
    ;;
api) check_api "${2:-}" ;;
examples) check_examples ;;
git) check_git ;;
features) check_features ;;
package) check_package ;;
*) fail "usage: scripts/driver-api.sh [api [COMMIT] | examples | git | features | package]" ;;
esac
