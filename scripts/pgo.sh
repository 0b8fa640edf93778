#!/usr/bin/env bash
# Runs a release build with profile-guided optimization (PGO). Called inside scripts/env.sh.
#
#   scripts/pgo.sh COMMAND...                    runs COMMAND with compiler flags that use the profile
#   scripts/pgo.sh --instrumented [COMMAND...]   builds the instrumented server, or runs COMMAND with its flags
#
# To record the profile, it builds an instrumented server and runs benches/training.rs on it. The profile is kept until
# the source or the workload changes. With PGO=0, it only runs COMMAND.
#
# PGO_PROFILE names an archive of the profile. If the file exists, it is used although the source may have changed:
# functions that differ are then compiled without a profile. Otherwise the profile is written to it.
#
# On x86-64, the build is for glibc 2.28 (scripts/portable.sh). With PORTABLE=0, it uses this machine's C++ compiler.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

case ${PORTABLE:-1}:$(uname -m) in
    1:x86_64) with_compilers=(scripts/portable.sh amd64) && scripts/setup.sh dev ;;
    [01]:*) with_compilers=() ;;
    *) echo "pgo: PORTABLE is '$PORTABLE'; set it to 0 or 1" >&2 && exit 2 ;;
esac

build() { # description, command
    # Cargo would run this script too, but would hide its progress.
    "${with_compilers[@]}" crates/io/storage/rocksdb/library.sh release >/dev/null
    "${with_compilers[@]}" scripts/progress.sh "$1" 26 "${@:2}"
}

scripts/setup.sh
case ${PGO:-1} in
    0)
        [[ $1 == --instrumented ]] || build 'Compiling the release build' "$@"
        exit
        ;;
    1) ;;
    *) echo "pgo: PGO is '$PGO'; set it to 0 or 1" >&2 && exit 2 ;;
esac
scripts/setup.sh dev pgo
folder=$CARGO_TARGET_DIR/pgo
profile=$folder/quorate.profdata
target=$(rustc --print host-tuple)
# With an explicit target, cargo does not pass the flags to build scripts and macros. A profile finds a function by its
# symbol, into which cargo would hash the path of the wrapper.
settings=(CARGO_PROFILE_RELEASE_LTO=thin "CARGO_BUILD_TARGET=$target" RUSTC_WORKSPACE_WRAPPER=)

build_instrumented() ( # command; by default, one that builds the server
    # With instrumentation, rustc keeps unused code, which refers to the parts of RocksDB that are not compiled.
    # GNU ld also needs the second option, or the profile's records keep that code.
    (($#)) || set -- cargo rustc --release -p quorate --bin quorate -- -Clink-arg=-Wl,--gc-sections,-z,start-stop-gc
    export "${settings[@]}" "QUORATE_ROCKSDB_PGO=generate:$folder/rocksdb"
    export "RUSTFLAGS=${RUSTFLAGS:-} -Cprofile-generate=$folder/raw -Clink-arg=-lgcov"
    build 'Compiling the instrumented build' "$@"
)

# Describes the inputs that the symbols of all functions depend on.
toolchain() {
    rustc --version
    # shellcheck disable=SC2016 # the inner shell has the compiler's name
    echo "$target, c++ $("${with_compilers[@]}" sh -c '"${CXX:-c++}" -dumpversion')"
    {
        sed -n '/^\[profile\.release]/,$p' Cargo.toml
        # Without the paths of our crates, and the marks of repeated ones.
        cargo tree -p quorate --edges normal,build --prefix none --format '{p} {f}' | sed 's| ([/*][^)]*)||g' | LC_ALL=C sort -u
    } | sha256sum
}

record_profile() {
    # The tool must match the compiler's version of LLVM.
    local profdata
    profdata=$(rustc --print target-libdir)/../bin/llvm-profdata
    [[ -x $profdata ]] || profdata=llvm-profdata-$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
    build_instrumented
    rm -rf "$folder"
    QUORATE_BENCH_BIN=$CARGO_TARGET_DIR/$target/release/quorate scripts/progress.sh 'Recording the profile' 14 \
        env -u LLVM_PROFILE_FILE cargo bench --profile dev --workspace --bench training
    "$profdata" merge --output "$profile" "$folder"/raw/*.profraw
    rm -rf "$folder/raw"
    toolchain >"$folder/toolchain"
}

if [[ $1 == --instrumented ]]; then
    build_instrumented "${@:2}"
    exit
fi

if [[ -f ${PGO_PROFILE:-} ]]; then
    inputs=$(sha256sum <"$PGO_PROFILE")
    if [[ $(cat "$folder/inputs" 2>/dev/null) != "$inputs" ]]; then
        rm -rf "$folder"
        mkdir -p "$folder"
        tar --extract --zstd --touch --file "$PGO_PROFILE" --directory "$folder"
    fi
    if ! toolchain | diff "$folder/toolchain" - >&2; then
        echo "pgo: $PGO_PROFILE is for other compilers or dependencies; delete it to record a new profile" >&2
        exit 1
    fi
else
    inputs=$({
        toolchain
        find crates proto benches/training.rs benches/src -type f -print0 | LC_ALL=C sort -z | xargs -0 sha256sum
    } | sha256sum)
    [[ $(cat "$folder/inputs" 2>/dev/null) == "$inputs" ]] || record_profile
    if [[ -n ${PGO_PROFILE:-} ]]; then
        (cd "$folder" && find . -name '*.gcda' -o -name '*.profdata' -o -name toolchain | LC_ALL=C sort |
            tar --create --files-from - --owner 0 --group 0 --numeric-owner) | zstd -19 --quiet >"$folder/archive"
        mv "$folder/archive" "$PGO_PROFILE"
        inputs=$(sha256sum <"$PGO_PROFILE")
    fi
fi
echo "$inputs" >"$folder/inputs"

# LLVM optimizes for size the code that the workload has hardly run. By default, it would include warm code too.
export "${settings[@]}" "QUORATE_ROCKSDB_PGO=use:$folder/rocksdb"
export "RUSTFLAGS=${RUSTFLAGS:-} -Cprofile-use=$profile -Cllvm-args=-pgso-cold-code-only"
build 'Compiling the optimized build' "$@"
