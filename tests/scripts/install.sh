#!/usr/bin/env bash
# Installs Quorate into a temporary directory, and uses the program from there. Run it through scripts/env.sh.
#
#   install.sh package   from the Debian package of `make package`
#   install.sh cargo     with `cargo install --git`, after `make build`; it installs the last commit
set -euo pipefail
checkout=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
work=$(mktemp -d)
cluster=
stop_cluster() {
    [[ -z $cluster ]] || { kill "$cluster" && wait "$cluster"; }
    cluster=
}
trap 'stop_cluster || true; rm -rf "$work"' EXIT
cd "$work"

fail() {
    echo "install: $*" >&2
    exit 1
}

# Starts three nodes, writes a row through one and reads it through another.
check() { # program
    local directory deadline=$((SECONDS + 120)) quorate=(env -i "HOME=$work" "$1") row
    directory=$(mktemp -d -p "$work")
    (cd "$directory" && exec "${quorate[@]}" dev 3) 2>"$directory/output" &
    cluster=$!
    until grep -qs 'open a shell' "$directory/output"; do
        if ! kill -0 "$cluster" 2>/dev/null || ((SECONDS > deadline)); then
            fail "$1 dev 3 did not start: $(cat "$directory/output")"
        fi
        sleep 0.1
    done
    "${quorate[@]}" shell --consistency QUORUM -e "
        CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3};
        CREATE TABLE shop.carts (user int PRIMARY KEY, item text);
        INSERT INTO shop.carts (user, item) VALUES (7, 'tea');"
    row=$("${quorate[@]}" shell --host 127.0.0.3 --consistency QUORUM --format csv \
        -e 'SELECT user, item FROM shop.carts WHERE user = 7' | tail -n 1)
    [[ $row == 7,tea ]] || fail "$1: expected the row 7,tea, got $row"
    stop_cluster

    [[ -n $(find "$directory" -name 'MANIFEST-*') ]] || fail "$1: found no RocksDB directory"
    [[ -z $(find "$directory" -name 'OPTIONS-*') ]] || fail "$1 lets RocksDB write its OPTIONS file"
    MALLOC_CONF=stats_print:true "$1" --version >allocator 2>&1
    grep -q 'opt.dirty_decay_ms: 1000\b' allocator || fail "$1 lacks the allocator options"
    echo "ok: $1"
}

install_package() {
    dpkg-deb --extract "${DIST_DIR:-$CARGO_TARGET_DIR/dist}/quorate_${version}_$(dpkg --print-architecture).deb" package
    check "$work/package/usr/bin/quorate"
    [[ -s package/usr/share/man/man1/quorate.1 ]] || fail "the package has no man page"
    for page in docs/guarantees.md $(grep -oP 'runbook_url: "\K[^"]+' "$checkout/deploy/monitoring/alerts.yaml"); do
        [[ -s package/usr/share/doc/quorate/$page ]] || fail "the package lacks $page"
    done
    bash -c '. package/usr/share/bash-completion/completions/quorate && complete -p quorate' >/dev/null ||
        fail "the package has no working completion script for bash"
}

install_with_cargo() {
    # Cargo identifies workspace crates by relative path, so this build would replace those of the checkout in a
    # shared target directory. It gets a copy, in which the dependencies are already compiled.
    mkdir target
    cp -a "$CARGO_TARGET_DIR/release" target/
    rm -rf target/release/.fingerprint/quorate-*
    # The build sees only the variables that locate the toolchain and give access to the network.
    mapfile -t clean < <(env | grep -iE '^(HOME|PATH|CARGO_HOME|RUSTUP_.*|CARGO_(HTTP|NET|REGISTR).*|SSL_CERT_.*|[a-z]+_proxy)=')
    commit=$(git -C "$checkout" rev-parse --short=8 HEAD)
    env -i "${clean[@]}" cargo install --locked --git "file://$checkout" --target-dir target --root "$work/cargo" quorate
    rm -rf target
    check "$work/cargo/bin/quorate"
    installed=$(cargo/bin/quorate --version)
    [[ $installed == "quorate $version (commit $commit"* ]] || fail "expected version $version and commit $commit: $installed"
}

version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$checkout/Cargo.toml")
case ${1:-} in
    package) install_package ;;
    cargo) install_with_cargo ;;
    *) fail "usage: install.sh package | cargo" ;;
esac
