#!/usr/bin/env bash
# Runs a command in a clone of the last commit, on a minimal Debian 12 with only what the README asks for. Needs root.
#
#   fresh-machine.sh --new FOLDER COMMAND...   installs the system in FOLDER, with an empty cache
#   fresh-machine.sh FOLDER COMMAND...         uses that system again
#
# The system gets this machine's Rust toolchain, Python and Node.js, and its settings for reaching package registries.
set -euo pipefail
checkout=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
((EUID == 0)) || { echo "fresh-machine: only root can install a system" >&2 && exit 1; }

install_system() {
    if [[ -e $root && ! -e $root/fresh-machine ]]; then
        echo "fresh-machine: $root exists, and was not created by this script" >&2
        exit 1
    fi
    "$checkout/scripts/setup.sh" fresh
    rm -rf --one-file-system "$root"
    install -D /dev/null "$root/fresh-machine"
    local site
    site=$(apt-get indextargets --no-release-info --format "\$(SITE)" 'Created-By: Packages' 'Release: bookworm' | sed -n 1p)
    PATH=$PATH:/usr/sbin debootstrap --variant=minbase --include=ca-certificates,git,libatomic1,make bookworm "$root" ${site:+"$site"} >/dev/null
    cp --parents --dereference --remove-destination /etc/{hosts,resolv.conf,ssl/certs/ca-certificates.crt} "$root"
    cp -a /etc/apt/apt.conf.d "$root/etc/apt"
    cp -a "$(rustc --print sysroot)" "$root/opt/rust"
    cp -aH "$("python$(<"$checkout/.python-version")" -c 'import sys; print(sys.base_prefix)')" "$root/opt/python"
    install -D "$(node --print process.execPath)" "$root/opt/node/bin/node"
    cp -a "$(dirname "$(realpath "$(type -P npm)")")/.." "$root/opt/node/npm"
    ln -s ../npm/bin/npm-cli.js "$root/opt/node/bin/npm"
    mkdir "$root/opt/home"
    git clone --quiet "file://$checkout" "$root/opt/quorate"
}

if [[ $1 == --new ]]; then
    shift
    root=$(realpath -m -- "$1")
    install_system
else
    root=$(realpath -e -- "$1")
fi
mapfile -t settings < <(env | grep -iE '^(CI|SSL_CERT_.*|.*_CA_(BUNDLE|CERTS)|PIP_.*|npm_config_.*|CARGO_(HTTP|NET|REGISTR).*|[a-z]+_proxy)=')
# The mounts belong to a namespace of their own, and end with the command. Tests can make further namespaces only if the
# root is a mount point.
# shellcheck disable=SC2016 # expanded inside
exec unshare --mount sh -ec '
    mount --bind "$0" "$0"
    for folder in proc sys dev; do mount --rbind "/$folder" "$0/$folder"; done
    exec chroot "$0" "$@"
' "$root" env -i -C /opt/quorate HOME=/opt/home LANG=C.UTF-8 \
    PATH=/opt/rust/bin:/opt/python/bin:/opt/node/bin:/usr/sbin:/usr/bin "${settings[@]}" "${@:2}"
