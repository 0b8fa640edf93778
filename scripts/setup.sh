#!/usr/bin/env bash
# Installs the Debian packages that building needs, or says in one line what to install.
#
#   scripts/setup.sh          to build and run
#   scripts/setup.sh test     also what only the tests need
#   scripts/setup.sh budget   also what only `make budget` needs
#   scripts/setup.sh image    also what only `make image` needs
#   scripts/setup.sh kubernetes   that, and what tests/kubernetes needs besides Go
#
# As root, or with sudo that asks no password, it installs; otherwise it names the
# packages and why, and fails. When nothing is missing it says nothing.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)

if ! command -v cargo >/dev/null; then
    echo "setup: no cargo: install Rust 1.95 or newer with rustup, Quorate is written in it" >&2
    exit 1
fi

# Format and lints are tests too; a minimal toolchain comes without them.
if [[ ${1:-} == test ]] && ! { cargo fmt --version && cargo clippy --version; } >/dev/null 2>&1; then
    if ! command -v rustup >/dev/null || ! rustup component add rustfmt clippy; then
        echo "setup: please install rustfmt and clippy (format and lints are checked): rustup component add rustfmt clippy" >&2
        exit 1
    fi
fi

packages=()
reasons=()
need() { # package, reason
    packages+=("$1")
    reasons+=("$1 ($2)")
}

command -v c++ >/dev/null || need g++ "RocksDB is compiled from source"
command -v make >/dev/null || need make "jemalloc's build asks for it"
"$here/../crates/io/storage/rocksdb/build.sh" --has-libclang || need libclang-dev "bindgen reads RocksDB's C header with it"
if [[ ${1:-} == test ]]; then
    type -P kill >/dev/null || need procps "tests stop and pause processes with its kill"
    command -v python3 >/dev/null || need python3 "a test drives the gRPC API from Python"
    type -P promtool prometheus >/dev/null || need prometheus "it reads metrics and rules as it would for an operator"
    python3 -c 'import venv, ensurepip' 2>/dev/null || need python3-venv "that test makes a virtual environment"
fi
if [[ ${1:-} == budget ]]; then
    command -v vgdb >/dev/null || need valgrind "instructions are counted with it"
fi
if [[ ${1:-} == image || ${1:-} == kubernetes ]]; then
    command -v umoci >/dev/null || need umoci "the image is put together with it"
fi
if [[ ${1:-} == kubernetes ]]; then
    PATH=$PATH:/usr/sbin command -v runc >/dev/null || need runc "it runs the pods' containers"
    command -v ip >/dev/null || need iproute2 "each pod gets a network of its own"
    command -v openssl >/dev/null || need openssl "it makes the pods' certificate"
fi
((${#packages[@]})) || exit 0

run_as_root=()
if [[ $(id -u) != 0 ]]; then
    run_as_root=(sudo -n)
fi
if ! command -v apt-get >/dev/null || ! "${run_as_root[@]}" true 2>/dev/null; then
    printf -v why '%s, ' "${reasons[@]}"
    echo "setup: please install ${why%, }: sudo apt-get install -y ${packages[*]}" >&2
    exit 1
fi
echo "setup: installing ${packages[*]}" >&2
"${run_as_root[@]}" apt-get update -qq
"${run_as_root[@]}" env DEBIAN_FRONTEND=noninteractive \
    apt-get install -y -qq --no-install-recommends "${packages[@]}" >/dev/null
