#!/usr/bin/env bash
# Builds RocksDB once per machine and prints the folder of `librocksdb.a`.
#
#   crates/io/storage/rocksdb/build.sh          the folder, on standard output
#   crates/io/storage/rocksdb/build.sh --env    `export …` lines for a shell to eval
#   crates/io/storage/rocksdb/build.sh --has-libclang    only its exit status says
#   crates/io/storage/rocksdb/build.sh --check-tools     fails with a message if a tool is missing
#   crates/io/storage/rocksdb/build.sh --source          the folder of the published sys crate
#
# Why: the sys crate compiles about 350 C++ files one by one, and parsing the
# same headers again dominates: 25 to 35 minutes on two cores, once per profile.
# Here the same unmodified files are compiled as 9 chunks ("unity build": a chunk
# is a file of `#include`s), which takes less than a quarter of that, and the archive is
# shared by every profile and every checkout of this machine. The sys crate
# officially links a ready library when it finds these variables:
#
#   ROCKSDB_LIB_DIR   ROCKSDB_INCLUDE_DIR   ROCKSDB_STATIC=1
#
# Earlier releases are built that way; this one calls the script from build.rs.
#
# What is compiled is the sys crate's own choice: its list of files (less `unused`) and, read out
# of its build.rs, its defines, include folders and language standard. So a new
# version needs no edit here unless it moves those places, and then
# `read_recipe` stops and says so.
#
# The result lives in
#   ${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}/rocksdb/<key>/{lib,include}
# where <key> covers crate versions, flags and compiler. Two builds at once wait for
# each other; an interrupted one leaves `<key>.partial`, whose finished chunks the
# next one takes over; the final name appears by one rename.
#
# Environment: CXX (c++), AR (ar), CXXFLAGS (appended), QUORATE_CACHE,
# QUORATE_ROCKSDB_JOBS (one per processor, at most one per 2 GiB of free memory),
# QUORATE_ROCKSDB_PGO (generate:FOLDER or use:FOLDER, for the profiles of scripts/pgo.sh),
# QUORATE_ROCKSDB_MANIFEST (a Cargo.toml to take the crate versions from; ours).
set -euo pipefail

readonly hot_chunks=4 cold_chunks=5 chunk_count=9
# Files that do no work for each key or block, or that the server's options never select. They are compiled with -O1.
readonly cold=(
    cache/{cache_entry,cache_reservation,charged,compressed,lru,secondary,tiered}
    db/{attribute,blob/,coalescing,convenience,coro,db_filesnapshot,db_info,error,event,experimental,external}
    db/{flush_job,forward,import,internal_stats,log,manifest,multi_scan,periodic,version_builder,version_edit_,wal}
    db/compaction/compaction_{picker,service}
    db/db_impl/{compacted,db_impl_{compaction,debug,experimental,files,open,readonly,secondary}}
    env/ file/{delete,file_util,filename,sst_file_manager} logging/ memtable/{hash,vector,wbwi} monitoring/ options/
    table/{block_based/block_based_table_factory,cuckoo/,external,meta,plain/,sst_file_reader,table_}
    test_util/ trace_replay/ util/{async,auto_tune,io_dispatcher,rate_limiter,string_util,threadpool,udt} utilities/
)
# Parts of RocksDB that the server cannot reach. If it comes to use one, it fails to link.
readonly unused=(
    db/repair db/db_impl/db_impl_follower env/fs_on_demand table/adaptive/ table/sst_file_dumper
    test_util/transaction_test_util tools/
    utilities/{agg_merge,backup,blob_db,cassandra,leveldb_options,option_change_migration}/
    utilities/{persistent_cache,secondary_index,simulator_cache,sorted_run_builder}/
    utilities/{cache_dump_load,debug,env_mirror,fault_injection}
    utilities/transactions/{lock/,optimistic,pessimistic,transaction,write_}
)
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
manifest=${QUORATE_ROCKSDB_MANIFEST:-$here/upstream/Cargo.toml}
cache=${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}/rocksdb
cxx=${CXX:-c++}

say() { printf 'rocksdb: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }

# --- 1. The tools, before anything long starts -----------------------------------

# bindgen looks for libclang only after everything else has been compiled, so an
# absence would show at the very end. This is its own search (crate clang-sys:
# build/common.rs and build/dynamic.rs), and a look at the headers it will need.
have_libclang() (
    shopt -s nullglob
    if [[ -v LIBCLANG_PATH ]]; then
        files=("$LIBCLANG_PATH" "$LIBCLANG_PATH"/libclang*.so*)
    else
        files=(/usr/{local/llvm*/lib*,{local/,}lib*{,/*,/*/*}}/libclang*.so*)
        IFS=: read -ra folders <<<"${LD_LIBRARY_PATH:-}:${LIBRARY_PATH:-}"
        prefix=$("${LLVM_CONFIG_PATH:-llvm-config}" --prefix 2>/dev/null) && folders+=("$prefix"/{bin,lib,lib64})
        for folder in "${folders[@]}"; do
            files+=("$folder"/libclang*.so*)
        done
    fi
    for file in "${files[@]}"; do
        is_libclang "$file" && has_headers "$file" && return
    done
    return 1
)

# By its name (`libclang-cpp` is another library), and by its first bytes.
is_libclang() {
    [[ ${1##*/} =~ ^libclang(-.*)?\.so(\..*)?$ && ${1##*/} != *-cpp.* ]] &&
        cmp --quiet --bytes=5 "$1" <(printf '\177ELF\2') 2>/dev/null
}

# Distributions pack the compiler's own headers apart; without them nothing is parsed.
has_headers() {
    local folder=${1%/*} found
    found=({"$folder","$folder"/../lib,/usr/include,/usr/lib,/usr/lib64}/clang/*/include/stdbool.h)
    ((${#found[@]}))
}

need_tools() {
    command -v "$cxx" >/dev/null ||
        die "no C++ compiler ($cxx): install g++ (Debian: apt-get install g++), RocksDB is compiled from source"
    command -v flock >/dev/null ||
        die "no flock: install util-linux, it keeps two builds from racing"
    have_libclang ||
        die "no libclang: install it (Debian: apt-get install libclang-dev), bindgen reads RocksDB's C header with it"
}

# --- 2. The recipe, from the sys crate itself --------------------------------------

# Folder of the crate named $1 in the metadata in $2.
crate_folder() {
    local path
    path=$(grep -o "\"manifest_path\":\"[^\"]*/$1-[0-9][^\"/]*/Cargo.toml\"" <<<"$2" | head -n 1 | cut -d '"' -f 4) || true
    [[ -n $path ]] || die "the crate $1 is not among the dependencies of $manifest"
    dirname "$path"
}

# Lines of the Rust function $1 in build.rs ($2), body included.
rust_function() {
    awk -v name="fn $1(" 'index($0, name) { on = 1 } on { print } on && /^    }$/ { exit }' "$2"
}

# Turns `define("A", None)` and `define("B", Some("1"))` into -DA and -DB=1.
as_flags() {
    sed -nE 's/.*define\("([A-Z0-9_]+)", None\).*/-D\1/p; s/.*define\("([A-Z0-9_]+)", Some\("([^"]*)"\)\).*/-D\1=\2/p'
}

# Fills `flags`, `includes` and `sources`.
read_recipe() {
    local build_rs=$sys/build.rs linux_arm standard
    [[ $(uname -s) == Linux ]] || die "the Quorate server builds only on Linux"

    standard=$(sed -nE 's/^const DEFAULT_CXX_STD: &str = "([^"]+)";/\1/p' "$build_rs")
    linux_arm=$(rust_function apply_target_os "$build_rs" | awk '/"linux" => \{/ { on = 1 } on { print } on && /SourceLayout::Posix/ { exit }')

    mapfile -t flags < <(
        rust_function base_cfg "$build_rs" | as_flags
        rust_function define_posix "$build_rs" | as_flags
        as_flags <<<"$linux_arm"
        # The list of `*_PRESENT` names that the arm walks in a loop.
        sed -nE 's/^ *"([A-Z0-9_]+)",$/-D\1/p' <<<"$linux_arm"
        rust_function apply_backtrace "$build_rs" | as_flags
        printf '%s\n' -DLZ4=1 -DZSTD=1
    )
    mapfile -t includes < <(
        rust_function base_cfg "$build_rs" | sed -nE 's/.*\.include\("([^"]+)"\).*/\1/p'
    )
    # The crate brings its own build_version.cc, because upstream's asks git. Its C
    # extensions are left out: the crate compiles them itself beside a ready library.
    mapfile -t sources < <(
        sed -E 's/[[:space:]]//g; /^$/d; /^util\/build_version\.cc$/d; s,^,rocksdb/,' "$sys/rocksdb_lib_sources.txt" |
            grep -v "${unused[@]/#/--regexp=^rocksdb/}"
        echo build_version.cc
    )

    local wanted
    for wanted in NDEBUG=1 OS_LINUX ROCKSDB_PLATFORM_POSIX ROCKSDB_FALLOCATE_PRESENT ROCKSDB_BACKTRACE; do
        [[ " ${flags[*]} " == *" -D$wanted "* ]] || die "build.rs of the sys crate has changed: no define $wanted found"
    done
    [[ -n $standard && ${#includes[@]} -ge 3 && ${#sources[@]} -gt 250 ]] ||
        die "build.rs of the sys crate has changed: ${#includes[@]} include folders, ${#sources[@]} files"

    # As the sys crate and the cc crate do it (position-independent because Rust's
    # programs are), but with run-time type information: beside a ready library the
    # crate compiles its extensions with it, and its event listener derives from a
    # class of ours; without it, the first use of a listener does not link.
    flags+=("-std=$standard" -O2 -fPIE -fno-builtin-memcmp -ffunction-sections
        -fdata-sections -include cstdint -w)
    # Unlike -fPIC, -fPIE lets the compiler inline exported functions. The performance
    # counters, which nothing reads, would be updated on every key comparison.
    flags+=(-DNPERF_CONTEXT)
    # RocksDB picks its checksum instructions at compile time. SSE 4.2 is part of
    # x86-64-v2. PCLMUL is in no x86-64 level, and many virtual processors lack it.
    case $("$cxx" -dumpmachine) in
        x86_64-*) flags+=(-march=x86-64 -msse4.2) ;;
        aarch64-*) flags+=(-march=armv8-a+crc+crypto) ;;
    esac
    # Other compilers than GCC have other formats, and build without a profile.
    if [[ -n ${QUORATE_ROCKSDB_PGO:-} && $("$cxx" -dM -E -x c++ /dev/null) != *__clang__* ]]; then
        local profiles=${QUORATE_ROCKSDB_PGO#*:}
        # Makes the names of the profiles independent of the folder of the build.
        flags+=(-dumpdir "$profiles/")
        if [[ $QUORATE_ROCKSDB_PGO == generate:* ]]; then
            flags+=(-fprofile-generate)
        else
            # Threads race on the counters. Code that was not run is optimized for size.
            flags+=(-fprofile-use -fprofile-correction)
            # The library is removed together with its profiles.
            cache=$profiles
        fi
    fi
    # shellcheck disable=SC2206 # several flags in one variable
    flags+=(${CXXFLAGS:-})
}

# --- 3. The build -------------------------------------------------------------------

# Writes the chunks: neighbours of the list together, since they share headers.
write_chunks() { # number of the first, count, kind, files...
    local index file files=("${@:4}")
    for index in "${!files[@]}"; do
        file=$partial/chunk-$(($1 + index * $2 / ${#files[@]}))-$3.cc
        printf '#include "%s"\n' "$sys/${files[index]}" >>"$file"
    done
}

# Compiles chunk $1 unless an interrupted build has left its object.
compile_chunk() {
    local chunk=$1 object=${1%.cc}.o started=$SECONDS
    [[ $chunk != *-cold.cc ]] || set -- "$@" -O1
    if [[ ! -f $object ]]; then
        "$CHUNK_CXX" "${@:2}" -c "$chunk" -o "$object.tmp" || {
            printf 'rocksdb: %s does not compile\n' "$chunk" >&2
            return 255 # makes xargs stop
        }
        mv "$object.tmp" "$object"
    fi
    printf 'rocksdb: %s (%d s)\n' "$(basename "${chunk%-*}") of $CHUNK_COUNT" $((SECONDS - started)) >&2
}

job_count() {
    local processors free_kib by_memory
    processors=$(nproc)
    free_kib=$(awk '/^MemAvailable:/ { print $2 }' /proc/meminfo)
    by_memory=$((free_kib / 2000000))
    ((by_memory >= 1)) || by_memory=1
    echo $((processors < by_memory ? processors : by_memory))
}

build() {
    local started=$SECONDS jobs include arguments=("${flags[@]}")
    for include in "${includes[@]}"; do
        arguments+=("-I$sys/$include")
    done
    arguments+=("-I$lz4/liblz4/lib" "-I$zstd/zstd/lib")
    [[ -f $lz4/liblz4/lz4.h ]] && arguments+=("-I$lz4/liblz4")
    jobs=${QUORATE_ROCKSDB_JOBS:-$(job_count)}

    mkdir -p "$partial/lib"
    rm -f "$partial"/chunk-*.cc
    local files is_cold=("${cold[@]/#/--regexp=^rocksdb/}")
    mapfile -t files < <(printf '%s\n' "${sources[@]}" | grep -v "${is_cold[@]}")
    write_chunks 1 $hot_chunks hot "${files[@]}"
    mapfile -t files < <(printf '%s\n' "${sources[@]}" | grep "${is_cold[@]}")
    write_chunks $((hot_chunks + 1)) $cold_chunks cold "${files[@]}"
    say "compiling ${#sources[@]} files in $chunk_count chunks, $jobs at a time (expect $((4 / jobs + 2)) to $((12 / jobs + 3)) minutes) into $result"
    export CHUNK_CXX=$cxx CHUNK_COUNT=$chunk_count
    export -f compile_chunk
    printf '%s\n' "$partial"/chunk-*.cc |
        xargs -P "$jobs" -I{} bash -c 'compile_chunk "$@"' _ {} "${arguments[@]}" ||
        die "the build failed; the compiler's words are above"

    rm -f "$partial/lib/librocksdb.a"
    "${AR:-ar}" crs "$partial/lib/librocksdb.a" "$partial"/chunk-*.o
    rm -rf "$partial/include"
    cp -R "$sys/rocksdb/include" "$partial/include"
    printf '%s\n' "$recipe" >"$partial/recipe.txt"
    rm -f "$partial"/chunk-*
    mv -T "$partial" "$result"
    say "done in $((SECONDS - started)) s: $result/lib/librocksdb.a"
}

# --- 4. Put together ----------------------------------------------------------------

if [[ ${1:-} == --has-libclang ]]; then
    have_libclang
    exit
fi
need_tools
[[ ${1:-} != --check-tools ]] || exit 0
metadata=$("${CARGO:-cargo}" metadata --locked --format-version 1 --manifest-path "$manifest") # fetches what is missing
sys=$(crate_folder rust-librocksdb-sys "$metadata")
if [[ ${1:-} == --source ]]; then
    echo "$sys"
    exit
fi
lz4=$(crate_folder lz4-sys "$metadata")
zstd=$(crate_folder zstd-sys "$metadata")
read_recipe

recipe="crates $(basename "$sys") $(basename "$lz4") $(basename "$zstd")
compiler $("$cxx" --version | head -n 1), $("$cxx" -dumpmachine)
chunks $chunk_count
cold ${cold[*]}
without ${unused[*]}
flags ${flags[*]}"
version=$(basename "$sys")
version=${version##*+}
key=$version-$(sha256sum <<<"$recipe" | cut -c 1-12)
result=$cache/$key
partial=$cache/$key.partial

if [[ ! -f $result/lib/librocksdb.a ]]; then
    mkdir -p "$cache"
    # The compilers inherit the lock: should only this script be killed, the next
    # build waits until they have ended too.
    exec 9>"$cache/$key.lock"
    flock --nonblock 9 || { say "another build of $key is running; waiting for it"; flock 9; }
    [[ -f $result/lib/librocksdb.a ]] || build
fi

if [[ ${1:-} == --env ]]; then
    printf 'export ROCKSDB_LIB_DIR=%q ROCKSDB_INCLUDE_DIR=%q ROCKSDB_STATIC=1\n' "$result/lib" "$result/include"
else
    echo "$result/lib"
fi
