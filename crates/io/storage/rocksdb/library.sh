#!/usr/bin/env bash
# Prepares the RocksDB library for a cargo profile, and prints its directory, which contains lib and include.
#
#   library.sh debug      a download, or the library built from source if the download fails
#   library.sh release    always built from source
#
# With QUORATE_ROCKSDB=source, nothing is downloaded but crates.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cache=${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}/rocksdb

if [[ ${QUORATE_ROCKSDB:-source} != source ]]; then
    echo "rocksdb: QUORATE_ROCKSDB is '$QUORATE_ROCKSDB'; set it to 'source', or unset it" >&2
    exit 2
fi
"$here/build.sh" --check-tools

if [[ ${1:?debug or release} == debug && -z ${QUORATE_ROCKSDB:-} ]]; then
    key=$({ "${CXX:-c++}" -dumpmachine && "${CXX:-c++}" -dumpversion && cat "$here"/{download.sh,old_libstdcxx.cc}; } | sha256sum)
    prebuilt=$cache/prebuilt-${key:0:12}
    if [[ ! -e $prebuilt.unavailable ]]; then
        if "$here/download.sh" "$prebuilt" >&2; then
            echo "$prebuilt"
            exit
        fi
        echo "rocksdb: the prebuilt library is not available; building from source instead" >&2
        "$here/build.sh" >/dev/null
        # Later builds use that library at once, without waiting for the network again.
        touch "$prebuilt.unavailable"
    fi
fi
folder=$("$here/build.sh")
dirname "$folder"
