#!/usr/bin/env bash
# Makes a container image of the statically linked program and the quorate-kafka beside it, as an OCI layout with the tag `quorate`:
#
#   image.sh PROGRAM FOLDER
#
# Needs umoci (`scripts/setup.sh image`), but neither root nor a container engine. An earlier image in FOLDER is replaced.
set -euo pipefail
program=${1:?the path of the statically linked quorate binary}
folder=${2:?the folder for the image}
image=$folder:quorate

headers=$(readelf --program-headers --wide "$program" "$program-kafka")
if [[ $headers == *INTERP* ]]; then
    echo "image: $program is dynamically linked, and the image has no libraries: \`make image\` builds a static one" >&2
    exit 1
fi
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$(dirname "${BASH_SOURCE[0]}")/../Cargo.toml")
architecture=amd64
[[ $(readelf --file-header "$program") != *AArch64* ]] || architecture=arm64
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# The program is root's; the empty data directory is the node's, so that a new volume there is too.
install -D -m 755 "$program" "$work/usr/bin/quorate"
install -m 755 "$program-kafka" "$work/usr/bin/quorate-kafka"
install -d -m 700 "$work/var/lib/quorate"
# For `quorate dev`: its default directory, and the parent of a temporary one.
install -d -m 700 "$work/quorate-dev" "$work/tmp"
layer=(--file "$work/layer.tar" --directory "$work" --no-recursion --numeric-owner --mtime @0)
tar --create "${layer[@]}" --owner 0 --group 0 --mode 755 . usr usr/bin usr/bin/quorate usr/bin/quorate-kafka var var/lib
tar --append "${layer[@]}" --owner 7000 --group 7000 var/lib/quorate quorate-dev
tar --append "${layer[@]}" --owner 0 --group 0 --mode 1777 tmp

if [[ ! -e $folder/oci-layout ]]; then
    mkdir -p "$folder" && rmdir "$folder" # umoci makes it itself; one that holds anything else is refused
    umoci init --layout "$folder"
fi
umoci new --image "$image"
umoci raw add-layer --image "$image" "$work/layer.tar"
umoci config --image "$image" --no-history --os linux --architecture "$architecture" \
    --config.user 7000:7000 --config.env PATH=/usr/bin \
    --config.entrypoint /usr/bin/quorate --config.cmd serve \
    --config.exposedports 7000/tcp --config.exposedports 9042/tcp \
    --config.exposedports 9160/tcp --config.exposedports 9180/tcp \
    --config.label org.opencontainers.image.title=Quorate \
    --config.label "org.opencontainers.image.version=$version"
umoci gc --layout "$folder"
echo "built oci:$image"
