#!/usr/bin/env bash
# Tests the build for Arm under qemu. Run it through scripts/mirror.sh.
#
#   arm64.sh libraries           the unit tests of the storage engine and of the crates that define formats
#   arm64.sh formats             the binary of `make arm64` opens the data directories and backups of earlier releases
#   arm64.sh launch COMMAND...   runs tests that start it beside x86-64 nodes: scripts/run_tests.py --part arm64
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
binaries=${DIST_DIR:-$CARGO_TARGET_DIR/dist}/arm64

test_libraries() {
    local crates=(backup backup-repository commitlog data encryption frame storage types value)
    # qemu does not tell a process that its child's program is missing, which a test of the key command expects.
    scripts/portable.sh arm64 cargo test --no-fail-fast --lib "${crates[@]/#/--package=quorate-}" -- --skip command::tests
}

# Writes a script for each binary, which the harness runs in its place.
write_launchers() {
    local runner
    [[ -x $binaries/quorate ]] || { echo "arm64: $binaries/quorate is missing; run make arm64" >&2 && exit 1; }
    runner=$(scripts/portable.sh arm64 printenv CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER)
    QUORATE_EMULATED=$(mktemp -d)
    export QUORATE_EMULATED
    trap 'rm -rf "$QUORATE_EMULATED"' EXIT
    # Some tests preload an x86-64 library that shifts the clock. It applies to qemu, which reads the clock for the node.
    printf '#!/usr/bin/env bash\nexec %s -U LD_PRELOAD %q "$@"\n' "$runner" "$binaries/quorate" >"$QUORATE_EMULATED/dynamic"
    printf '#!/usr/bin/env bash\nexec qemu-aarch64 %q "$@"\n' "$binaries/static/quorate" >"$QUORATE_EMULATED/static"
    chmod 755 "$QUORATE_EMULATED"/*
}

case ${1:-} in
    libraries)
        scripts/setup.sh arm64 processor
        test_libraries
        ;;
    formats)
        scripts/setup.sh processor
        write_launchers
        QUORATE_BIN=$QUORATE_EMULATED/dynamic scripts/run_tests.py compatibility::data:: backup::backups::the_backups_of_all_formats
        ;;
    launch)
        scripts/setup.sh processor
        write_launchers
        "${@:2}"
        ;;
    *) echo "usage: arm64.sh libraries | formats | launch COMMAND..." >&2 && exit 2 ;;
esac
