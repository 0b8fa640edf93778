#!/usr/bin/env bash
# Builds quorate-kafka for the packages, and static/quorate-kafka for the image. Called inside scripts/env.sh.
#
# On x86-64, the build is for glibc 2.28, or for the architecture that scripts/portable.sh has already selected. With
# PORTABLE=0, it uses this machine's compilers.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
scripts/setup.sh kafka
if [[ -z ${STATIC_LINKER:-} && ${PORTABLE:-1} == 1 && $(uname -m) == x86_64 ]]; then
    scripts/setup.sh dev
    exec scripts/portable.sh amd64 scripts/kafka.sh
fi
folder=${DIST_DIR:-$CARGO_TARGET_DIR/dist}
output=$CARGO_TARGET_DIR/${CARGO_BUILD_TARGET:-.}/release

build() { # destination, flags for rustc
    cargo rustc --release -p quorate-kafka --features vendored --bin quorate-kafka -- "${@:2}"
    install -D --strip --strip-program="${STRIP:-strip}" "$output/quorate-kafka" "$1"
}

# Rust asks for the shared libgcc_s. The linker finds the static unwinder under that name first.
mkdir -p "$output/unwinder"
ln -sf "$("${CC:-cc}" -print-file-name=libgcc_eh.a)" "$output/unwinder/libgcc_s.a"
build "$folder/quorate-kafka" -L "native=$output/unwinder" -Clink-arg=-lgcc
build "$folder/static/quorate-kafka" -Ctarget-feature=+crt-static
echo "built $folder/quorate-kafka"
