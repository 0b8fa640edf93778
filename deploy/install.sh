#!/usr/bin/env bash
# Installs the quorate binary and its systemd service on this machine, or under the directory ROOT:
#
#   install.sh PROGRAM [ROOT]
#
# It keeps an existing configuration and does not start the node. scripts/package.sh builds a Debian package and a tarball from the same files.
set -euo pipefail
program=${1:?usage: install.sh PROGRAM [ROOT], where PROGRAM is the path of the quorate binary}
root=${2:-}
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)

install -D -m 755 "$program" "$root/usr/bin/quorate"
if [[ -e $program-kafka ]]; then
    install -m 755 "$program-kafka" "$root/usr/bin/quorate-kafka"
fi
install -D -m 644 "$here/debian/quorate.service" "$root/usr/lib/systemd/system/quorate.service"
install -D -m 644 "$here/debian/quorate.sysusers" "$root/usr/lib/sysusers.d/quorate.conf"
install -D -m 644 "$here/debian/quorate.sysctl" "$root/usr/lib/sysctl.d/60-quorate.conf"
# Laid out as in the repository, because alerts and findings name their runbooks by that path.
for part in . start develop operate runbooks reference; do
    install -D -m 644 -t "$root/usr/share/doc/quorate/docs/$part" "$here/../docs/$part"/*.md
done
install -D -m 644 "$here/../LICENSE" "$root/usr/share/doc/quorate/copyright"
# Not in /usr/share/doc, which minimal images exclude.
install -D -m 644 "$here/../config/quorate.toml" "$root/usr/share/quorate/quorate.toml"
# A package for another architecture gets these files from a binary that runs here.
generator=${NATIVE_PROGRAM:-$root/usr/bin/quorate}
(umask 022 && "$generator" man "$root/usr/share/man/man1")
for completion in bash:bash-completion/completions/quorate zsh:zsh/vendor-completions/_quorate fish:fish/vendor_completions.d/quorate.fish; do
    "$generator" completions "${completion%%:*}" | install -D -m 644 /dev/stdin "$root/usr/share/${completion#*:}"
done
if [[ -z $root ]]; then
    sh "$here/debian/postinst" configure
fi
