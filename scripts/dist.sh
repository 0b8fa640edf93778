#!/usr/bin/env bash
# Packs the binaries of both architectures into the files of a release. `make dist` builds them and then calls this
# script inside scripts/env.sh.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
dist=${DIST_DIR:-$CARGO_TARGET_DIR/dist}
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
work=$(mktemp -d "$dist/release.XXXXXX")
trap 'rm -rf "$work"' EXIT
release=$work/release
mkdir "$release"

pack() { # Debian's name of the architecture, the kernel's name, the folder of its binaries
    local name=quorate_${version}_$1 root=$work/$1 glibc
    scripts/package.sh "$1" >/dev/null
    cp "$3/$name".{deb,tar.gz} "$release"
    dpkg-deb --extract "$3/$name.deb" "$root"
    # The names of the wheels promise this version.
    glibc=$(readelf --version-info --wide "$root"/usr/bin/* | grep -oP 'GLIBC_\K[0-9.]+' | sort -V | tail -n 1)
    if [[ $(sort -V <<<"$glibc"$'\n'2.28 | tail -n 1) != 2.28 ]]; then
        echo "dist: a program in $3 needs glibc $glibc; build it with scripts/portable.sh" >&2
        exit 1
    fi

    rpmbuild -bb --quiet --target "$2-linux" --define "_topdir $work/rpm" --define "quorate_version $version" \
        --define "quorate_files $root" --define "quorate_scripts $PWD/deploy/debian" deploy/rpm/quorate.spec
    cp "$work/rpm/RPMS/$2"/*.rpm "$release"
    scripts/distribution/server_wheel.py "$version" "manylinux_2_28_$2" "$root/usr/bin" "$release"
    scripts/distribution/bill_of_materials.py "$version" "$2" "$root/usr/bin" >"$release/$name.cdx.json"
    scripts/image.sh "$3/static/quorate" "$work/image-$1" >/dev/null
}

pack amd64 x86_64 "$dist"
pack arm64 aarch64 "$dist/arm64"
scripts/distribution/image_index.py "$version" "$release/quorate_${version}_image.tar" "$work"/image-{amd64,arm64}
(cd "$release" && sha256sum -- quorate* >SHA256SUMS)
rm -rf "$dist/release"
mv "$release" "$dist/release"
printf 'built %s\n' "$dist/release"/*
