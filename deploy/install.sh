#!/usr/bin/env bash
# Puts the program and its service into a machine, or below another root folder:
#
#   install.sh PROGRAM [ROOT]
#
# The configuration stays if there is one. Nothing is started. scripts/package.sh makes a Debian package and a tarball of the same.
set -euo pipefail
program=${1:?the path of the quorate binary}
root=${2:-}
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)

install -D -m 755 "$program" "$root/usr/bin/quorate"
install -D -m 644 "$here/debian/quorate.service" "$root/usr/lib/systemd/system/quorate.service"
install -D -m 644 "$here/debian/quorate.sysusers" "$root/usr/lib/sysusers.d/quorate.conf"
install -D -m 644 "$here/debian/quorate.sysctl" "$root/usr/lib/sysctl.d/60-quorate.conf"
install -D -m 644 -t "$root/usr/share/doc/quorate" "$here"/../docs/operate/*.md
install -D -m 644 "$here/../LICENSE" "$root/usr/share/doc/quorate/copyright"
# Not among the documents, which minimal images leave out.
install -D -m 644 "$here/../config/quorate.toml" "$root/usr/share/quorate/quorate.toml"
if [[ -z $root ]]; then
    sh "$here/debian/postinst" configure
fi
