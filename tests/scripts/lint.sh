#!/usr/bin/env bash
# Checks that scripts/lint.py accepts and rejects the right files in each language.
set -euo pipefail
lint=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../scripts" && pwd)/lint.py
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git init --quiet "$work/repository"
cd "$work/repository"
mkdir scripts tests source
printf 'module source\n\ngo 1.27.0\n' >source/go.mod

readonly go_bad='package source\n\nimport "fmt"\n\nfunc %s() { fmt.Printf("%%d", "text") }\n'
# shellcheck disable=SC2059 # the variable is the format
printf "$go_bad" Old >source/old.go
echo 'import os' >source/old.py
printf 'source/old.go\nsource/old.py\n' >scripts/lint-exempt.txt

# Lints the repository with one more file, read from standard input. An empty finding means success.
expect() { # finding, file
    local status=0
    cat >"$2"
    "$lint" >"$work/output" 2>&1 || status=$?
    rm "$2"
    if [[ -z $1 && $status == 0 ]] || { [[ -n $1 && $status == 1 ]] && grep -qF -- "$1" "$work/output"; }; then
        echo "ok: $2: ${1:-accepted}"
    else
        echo "$2: expected ${1:-no finding}, got status $status:" >&2
        cat "$work/output" >&2
        exit 1
    fi
}

expect '' source/new.py <<<$'def double(number: int) -> int:\n    return 2 * number'
expect F401 tests/new.py <<<'import os'
expect no-untyped-def source/new.py <<<$'def double(number):\n    return 2 * number'
expect '' tests/new.py <<<$'def double(number):\n    return 2 * number'

expect '' source/new.js <<<'console.log(process.pid);'
expect no-undef tests/new.js <<<'console.log(missing);'
expect no-restricted-syntax source/new.js <<<'document.body.innerHTML = location.hash;'
expect TS2339 source/new.js <<<'console.log("text".missing);'
expect '' tests/new.js <<<'console.log("text".missing);'

expect '' source/new.go <<<'package source'
# shellcheck disable=SC2059 # the variable is the format
expect new.go:5 source/new.go < <(printf "$go_bad" New)

expect '' source/new.sh <<<$'#!/bin/sh\necho "$1"'
expect SC2086 tests/no-suffix <<<$'#!/usr/bin/env bash\nrm $1'

expect 'gone.py, which does not exist' scripts/lint-exempt.txt <<<$'source/old.go\nsource/old.py\ngone.py'
