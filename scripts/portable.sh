#!/usr/bin/env bash
# Runs a command in which cargo builds for an architecture and for glibc 2.28. It needs an x86-64 machine.
#
#   scripts/portable.sh amd64|arm64 COMMAND...
#
# For arm64, run `scripts/setup.sh arm64` first. Cargo then runs tests under qemu.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
case ${2:+$1} in
    amd64) machine=x86_64 system_linker=cc ;;
    arm64) machine=aarch64 system_linker=aarch64-linux-gnu-gcc ;;
    *) echo "usage: scripts/portable.sh amd64|arm64 COMMAND..." >&2 && exit 2 ;;
esac

toolchain=$("$here/toolchain.sh" "$1")
tools=$toolchain/bin/$machine-conda-linux-gnu
sysroot=$toolchain/$machine-conda-linux-gnu/sysroot
export CARGO_BUILD_TARGET=$machine-unknown-linux-gnu
export CC=$tools-gcc CXX=$tools-g++ AR=$tools-ar NM=$tools-nm RANLIB=$tools-ranlib OBJCOPY=$tools-objcopy STRIP=$tools-strip
export BINDGEN_EXTRA_CLANG_ARGS=--sysroot=$sysroot
# In the toolchain, its path is the same for all checkouts.
linker=$toolchain/bin/portable-gcc
install --compare "$here/portable-gcc.sh" "$linker"
# Cargo's own setting for the linker would also apply to build scripts and macros, which other builds share.
export RUSTFLAGS="${RUSTFLAGS:-} -Clinker=$linker"
# The static binary needs glibc 2.34 or later, which resolves names without loading libraries.
export STATIC_LINKER=$system_linker

if [[ $1 == arm64 ]]; then
    # The prebuilt library of development builds is for x86-64.
    export QUORATE_ROCKSDB=source
    # jemalloc refuses to start if the kernel's pages are larger than its own. RHEL 8 has pages of 64 KiB.
    export JEMALLOC_SYS_WITH_LG_PAGE=16
    libraries=$(dirname "$("$CC" -print-libgcc-file-name)")
    export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER="qemu-aarch64 -L $sysroot -E LD_LIBRARY_PATH=$libraries"
fi
exec "${@:2}"
