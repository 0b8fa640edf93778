#!/usr/bin/env bash
# Runs a release build with profile-guided optimization (PGO). Called inside scripts/env.sh.
#
#   scripts/pgo.sh COMMAND...
#
# It builds an instrumented server, runs benches/training.rs on it, and then runs COMMAND with compiler flags that use
# the profile. The profile is kept until the server or the workload changes. With PGO=0, it only runs COMMAND.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

build() { # description, command
    # Cargo would run this script too, but would hide its progress.
    crates/io/storage/rocksdb/library.sh release >/dev/null
    scripts/progress.sh "$1" 26 "${@:2}"
}

scripts/setup.sh
case ${PGO:-1} in
    0)
        build 'Compiling the release build' "$@"
        exit
        ;;
    1) ;;
    *) echo "pgo: PGO is '$PGO'; set it to 0 or 1" >&2 && exit 2 ;;
esac
scripts/setup.sh dev pgo
export CARGO_PROFILE_RELEASE_LTO=thin
folder=$CARGO_TARGET_DIR/pgo
profile=$folder/quorate.profdata
# With an explicit target, cargo does not pass the flags to build scripts and macros.
target=$(rustc --print host-tuple)
instrumented=$CARGO_TARGET_DIR/$target/release/quorate
# The tool must match the compiler's version of LLVM.
profdata=$(rustc --print target-libdir)/../bin/llvm-profdata
[[ -x $profdata ]] || profdata=llvm-profdata-$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')

# With instrumentation, rustc keeps unused code, which refers to the parts of RocksDB that are not compiled.
QUORATE_ROCKSDB_PGO=generate:$folder/rocksdb RUSTFLAGS="${RUSTFLAGS:-} -Cprofile-generate=$folder/raw -Clink-arg=-lgcov" \
    build 'Compiling the instrumented build' \
    cargo rustc --release --target "$target" -p quorate --bin quorate -- -Clink-arg=-Wl,--gc-sections

inputs=$(cat "$instrumented" benches/training.rs benches/src/application.rs | sha256sum)
if [[ ! -f $profile || $(cat "$folder/inputs" 2>/dev/null) != "$inputs" ]]; then
    rm -rf "$folder"
    QUORATE_BENCH_BIN=$instrumented scripts/progress.sh 'Recording the profile' 14 \
        env -u LLVM_PROFILE_FILE cargo bench --profile dev --workspace --bench training
    "$profdata" merge --output "$profile" "$folder"/raw/*.profraw
    echo "$inputs" >"$folder/inputs"
fi

# -pgso=false keeps LLVM from optimizing for size the code that the workload has not run.
export RUSTFLAGS="${RUSTFLAGS:-} -Cprofile-use=$profile -Cllvm-args=-pgso=false"
export CARGO_BUILD_TARGET=$target QUORATE_ROCKSDB_PGO=use:$folder/rocksdb
build 'Compiling the optimized build' "$@"
