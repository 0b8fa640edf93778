#!/usr/bin/env bash
# Builds the program as it is given away, and prints its path: stripped, with its symbols beside it.
# Called by `make build` inside scripts/env.sh.
#
# gdb, perf and the program's own backtraces read `quorate.debug` when both lie in one folder.
# Fails when the program needs more of a machine than glibc.
set -euo pipefail
folder=${DIST_DIR:-$CARGO_TARGET_DIR/dist}
program=$CARGO_TARGET_DIR/${CARGO_BUILD_TARGET:-.}/release/quorate

cargo build --release -p quorate

# The old program may be running: its file is replaced, not written over.
mkdir -p "$folder"
partial=$(mktemp -d "$folder.partial.XXXXXX")
trap 'rm -rf "$partial"' EXIT
cd "$partial"
"${OBJCOPY:-objcopy}" --only-keep-debug "$program" quorate.debug
"${OBJCOPY:-objcopy}" --strip-all --add-gnu-debuglink=quorate.debug "$program" quorate

needed=$(readelf --dynamic --wide quorate | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p')
if foreign=$(grep -vE '^(libc|libm|libdl|libpthread|librt|libutil|ld-linux[a-z0-9_-]*)\.so\.[0-9]+$' <<<"$needed"); then
    echo "release: quorate needs more than glibc: ${foreign//$'\n'/, }" >&2
    exit 1
fi
mv -f quorate.debug quorate "$folder"
echo "built $folder/quorate; \`make install\` puts it on the PATH"
