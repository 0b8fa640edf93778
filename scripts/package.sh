#!/usr/bin/env bash
# Makes a Debian package and a tarball of the release binary, and prints their paths. Called by `make package` inside scripts/env.sh.
#
#   package.sh [arm64]     the argument selects the binary of `make arm64`
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
folder=${DIST_DIR:-$CARGO_TARGET_DIR/dist}
version=$("$folder/quorate" --version | cut -d ' ' -f 2)
architecture=${1:-$(dpkg --print-architecture)}
export NATIVE_PROGRAM=$folder/quorate
[[ $architecture == "$(dpkg --print-architecture)" ]] || folder=$folder/$architecture
# The newest symbol version that the binary needs depends on the machine that built it.
glibc=$(readelf --version-info --wide "$folder/quorate" | grep -oP 'GLIBC_\K[0-9.]+' | sort -V | tail -n 1)
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT

"$here/../deploy/install.sh" "$folder/quorate" "$root"
install -D -m 755 -t "$root/DEBIAN" "$here"/../deploy/debian/{postinst,prerm,postrm}
cat >"$root/DEBIAN/control" <<CONTROL
Package: quorate
Version: $version
Architecture: $architecture
Maintainer: The Quorate developers <quorate@localhost>
Installed-Size: $(du -sk "$root" | cut -f 1)
Depends: libc6 (>= $glibc)
Recommends: chrony | time-daemon
Section: database
Priority: optional
Description: distributed wide-column database that states the consistency it delivered
 Any unmodified Cassandra driver speaks to it. Nothing is started by installing it.
CONTROL
chmod 755 "$root"
package=$folder/quorate_${version}_$architecture.deb
dpkg-deb --root-owner-group --build "$root" "$package" >/dev/null
echo "built $package"

# Laid out as the repository is, so that install.sh finds its files in both.
name=quorate_${version}_$architecture
tar --create --gzip --file "$folder/$name.tar.gz" --owner 0 --group 0 --mode go=rX --transform "s,^,$name/," \
    -C "$folder" quorate quorate-kafka \
    -C "$here/.." LICENSE config/quorate.toml docs deploy/{install.sh,debian,cloud-init,monitoring}
echo "built $folder/$name.tar.gz"
