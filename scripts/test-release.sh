#!/usr/bin/env bash
# Runs the release tier: the tests that are too slow for `make test`, or need more tools.
#
#   scripts/test-release.sh [PART...]     all parts by default
#
# Each part installs what it needs. A part that cannot run fails; the remaining parts still run.
# CONTRIBUTING.md describes the parts.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
readonly all=(lint stress process porcupine storage console drivers scylla-cdc differential migration wasm processor upgrade latte kafka s3 seeds fuzz driver-api budget containers kubernetes install size demo cargo)
readonly binary_bytes_max=64000000

rust_tests() { # arguments of run_tests.py
    scripts/setup.sh test
    scripts/env.sh scripts/run_tests.py --no-skips "$@"
}

# The simulator, the property tests and the randomized cluster tests, with a new seed.
fresh_seeds() {
    export QUORATE_SEED=${QUORATE_SEED:-$SRANDOM}
    echo "to repeat this run: QUORATE_SEED=$QUORATE_SEED make test-release PARTS=seeds"
    rust_tests seeds::every_guarantee quorate_ query:: consistency::conditional consistency::counters \
        consistency::transactions durability::kill cql::bad_input cql::indexes cql::random_statements backup::model
    rust_tests --part stress seeds::every_guarantee consistency::conditional
}

# Makes test nodes run the binary that is shipped.
use_release_binary() {
    make optimized || return
    QUORATE_BIN=$(scripts/env.sh printenv CARGO_TARGET_DIR)/dist/quorate
    export QUORATE_BIN
}

# The fast tier runs these tests with a downloaded RocksDB of another version.
shipped_storage() {
    use_release_binary
    QUORATE_ROCKSDB=source rust_tests quorate_storage:: durability:: limits:: compatibility::data::
    QUORATE_ROCKSDB=source rust_tests --part stress limits::
}

binary_size() {
    local bytes
    use_release_binary
    bytes=$(stat --format %s "$QUORATE_BIN")
    echo "the binary has $bytes bytes; the limit is $binary_bytes_max"
    ((bytes <= binary_bytes_max))
}

# Both demos must pass on an overloaded machine, and must leave no file behind.
busy_demo() {
    local before
    make server build
    before=$(git status --porcelain --ignored)
    scratch=$(mktemp -d)
    busy=()
    trap 'kill "${busy[@]}"; rm -rf "$scratch"' EXIT
    for _ in 1 2 3 4; do
        timeout 1h sh -c 'while :; do :; done' &
        busy+=($!)
    done
    TMPDIR=$scratch make demo tour
    diff <(echo "$before") - <<<"$(git status --porcelain --ignored)"
    rmdir "$scratch"
}

run_part() {
    case $1 in
        lint) scripts/setup.sh test && make doc && tests/scripts/lint.sh ;;
        stress | process | console | upgrade) rust_tests --part "$1" ;;
        drivers | migration | porcupine | wasm | s3) scripts/setup.sh "$1" && rust_tests --part "$1" ;;
        scylla-cdc) scripts/setup.sh go java && rust_tests --part scylla-cdc ;;
        storage) shipped_storage ;;
        processor) scripts/setup.sh processor && use_release_binary && rust_tests --part processor ;;
        latte) scripts/setup.sh build latte && scripts/latte.sh && rust_tests --part latte ;;
        differential)
            scripts/setup.sh test java &&
                scripts/env.sh tests/differential/run.sh --at-least 50000 --others-at-least 20000 &&
                scripts/env.sh tests/differential/run.sh transactions
            ;;
        kafka) scripts/setup.sh test java && make server && scripts/env.sh tests/kafka/run.sh ;;
        seeds) fresh_seeds ;;
        driver-api) scripts/setup.sh test && scripts/env.sh scripts/driver-api.sh ;;
        fuzz | budget) make "$1" ;;
        containers) scripts/setup.sh containers && make image && tests/containers/run.sh "$(scripts/env.sh printenv CARGO_TARGET_DIR)/dist/static/quorate" ;;
        kubernetes) QUORATE_KUBERNETES=required make kubernetes ;;
        install) make package && scripts/env.sh tests/scripts/install.sh ;;
        size) binary_size ;;
        demo) busy_demo ;;
        cargo) scripts/setup.sh test && env -u QUORATE_BIN cargo test --no-fail-fast ;;
        *) false ;;
    esac
}

(($#)) || set -- "${all[@]}"
for part in "$@"; do
    if [[ $part == *' '* || " ${all[*]} " != *" $part "* ]]; then
        echo "test-release: unknown part '$part'; the parts are: ${all[*]}" >&2
        exit 2
    fi
done

summary=()
failed=0
for part in "$@"; do
    printf '\n== %s ==\n' "$part"
    started=$SECONDS verdict=ok
    # Not in a condition: that would turn off `set -e` inside the part.
    set +e
    (
        set -e
        run_part "$part"
    )
    status=$?
    set -e
    ((status == 0)) || verdict=FAILED failed=$((failed + 1))
    summary+=("$(printf '%-7s %5d s  %s' "$verdict" $((SECONDS - started)) "$part")")
done
printf '\n'
printf '%s\n' "${summary[@]}"
echo "parts: $(($# - failed)) passed, $failed failed"
((failed == 0))
