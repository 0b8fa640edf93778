#!/usr/bin/env bash
# Installs conda-forge's build of RocksDB for development builds, as DIRECTORY/lib/librocksdb.a and DIRECTORY/include.
#
#   download.sh DIRECTORY
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
unpack=$here/../../../../scripts/conda-package.sh
result=$1 partial=$1.partial
compile=("${CXX:-c++}" -std=c++20 -fPIC -DNDEBUG -w -c)

mkdir -p "$(dirname "$result")"
exec 9>"$result.lock"
flock 9
[[ ! -d $result ]] || exit 0
source=$("$here/build.sh" --source)
rm -rf "$partial"
mkdir "$partial"
trap 'rm -rf "$partial"' EXIT
cd "$partial"

# This file does not compile on a platform that cannot link the library.
"${compile[@]}" "$here/old_libstdcxx.cc"

echo "rocksdb: downloading version 11.8.1 for development builds (14 MB)" >&2
"$unpack" rocksdb-11.8.1-h5280e37_1_default 00c1c04f682a110b5be390e407f855a08104dc24645c69c52114fdcd6ee58489 \
    . include lib/librocksdb.a

# Quorate uses neither zlib nor Snappy, but this build of RocksDB does not link without them.
"$unpack" zlib-1.3.2-h25fd6f3_3 16080a1c7724f7d25727cdc23c7658e0cec2db52448c1dc0c33467ee2c6e1c62 . lib/libz.a
ar x lib/libz.a
"${compile[@]}" -I "$source" "$source"/snappy/snappy{,-sinksource}.cc
ar qs lib/librocksdb.a ./*.o
rm ./*.o lib/libz.a
mv -T "$partial" "$result"
