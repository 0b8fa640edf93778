#!/usr/bin/env bash
# Installs a file of `make dist`, and runs a cluster from it. Run it as root, through scripts/env.sh.
#
#   artifacts.sh tarball | deb | rpm | wheel
#   artifacts.sh glibc      the binary of `make package`, in a root directory that has only glibc 2.28
#   artifacts.sh contents   the checksums, the bills of materials, and the binaries for Arm
#
# The installations change only private copies of /etc, /usr and /var.
set -euo pipefail
checkout=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
dist=${DIST_DIR:-$CARGO_TARGET_DIR/dist}
release=$dist/release
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$checkout/Cargo.toml")
check=${1:-}

fail() {
    echo "artifacts: $check: $*" >&2
    exit 1
}

[[ $check =~ ^(tarball|deb|rpm|wheel|glibc|contents)$ ]] || fail "expected tarball, deb, rpm, wheel, glibc or contents"
if (($$ != 1)); then
    "$checkout/scripts/setup.sh" namespaces
    # The test has no network, so the toolchains are installed before it.
    "$checkout/scripts/toolchain.sh" amd64 >/dev/null
    [[ $check != contents ]] || "$checkout/scripts/toolchain.sh" arm64 >/dev/null
    # Processes, addresses and mounts in these namespaces end with this script, however it ends.
    exec setpriv --pdeathsig KILL unshare --net --mount --pid --fork --kill-child --mount-proc "${BASH_SOURCE[0]}" "$check"
fi

PATH=$PATH:/usr/sbin
ip link set lo up
# This also hides systemd from the packages' scripts.
mount -t tmpfs -o mode=755 scratch /run
work=/run/artifacts
mkdir -m 1777 "$work"
cd "$work"

make_system_private() {
    for directory in /etc /usr /var; do
        mkdir -p "upper$directory" "overlay$directory"
        mount -t overlay -o "lowerdir=$directory,upperdir=$work/upper$directory,workdir=$work/overlay$directory" private "$directory"
    done
    [[ ! -e /usr/bin/quorate && ! -e /etc/quorate ]] || fail "Quorate is installed on this machine"
    # In a container, this file is a mount of its own, which the overlay hides.
    install -m 644 /dev/stdin /etc/hosts <<<'127.0.0.1 localhost'
}

# Starts three nodes. A row is written at QUORUM while one of them is stopped, and that node then serves a read of it.
run_main_job() { # command that runs quorate
    local quorate=("$@") cluster row deadline=$((SECONDS + 120))
    "${quorate[@]}" dev 3 --data-directory "$work/cluster" 2>dev.log &
    cluster=$!
    until grep -qs 'open a shell' dev.log; do
        if ! kill -0 "$cluster" 2>/dev/null || ((SECONDS > deadline)); then
            fail "the cluster did not start: $(cat dev.log)"
        fi
        sleep 0.1
    done
    # The name makes glibc load a library for the lookup.
    "${quorate[@]}" shell --host localhost -e "
        CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3};
        CREATE TABLE shop.carts (user int PRIMARY KEY, item text);"
    "${quorate[@]}" dev stop 3 --data-directory "$work/cluster"
    "${quorate[@]}" shell --consistency QUORUM -e "
        INSERT INTO shop.carts (user, item) VALUES (7, 'coffee');
        UPDATE shop.carts SET item = 'tea' WHERE user = 7 IF item = 'coffee';" >/dev/null
    "${quorate[@]}" admin flush >/dev/null
    "${quorate[@]}" dev start 3 --data-directory "$work/cluster"
    "${quorate[@]}" dev stop 2 --data-directory "$work/cluster"
    row=$("${quorate[@]}" shell --host 127.0.0.3 --consistency QUORUM --format csv \
        -e 'SELECT user, item FROM shop.carts WHERE user = 7' | tail -n 1)
    [[ $row == 7,tea ]] || fail "expected the row 7,tea, got $row"
    # No broker listens, so this error shows that the Kafka program has started its client.
    "${quorate[@]}" shell -e "ALTER TABLE shop.carts WITH cdc = true"
    "${quorate[@]}" changes shop.carts --to kafka://localhost:9092/carts --retry-timeout 2 2>kafka.log || true
    grep -q 'the sink has been unavailable' kafka.log || fail "the Kafka sink did not start: $(cat kafka.log)"
    kill "$cluster"
    wait "$cluster"
}

# Checks what every installation into the system creates, and runs the cluster as the service's user.
use_installation() {
    for file in /etc/quorate/quorate.toml /usr/lib/systemd/system/quorate.service /usr/share/quorate/quorate.toml; do
        [[ -s $file ]] || fail "$file is missing"
    done
    run_main_job env -i "HOME=$work" setpriv --reuid quorate --regid quorate --clear-groups /usr/bin/quorate
}

expect_removed() {
    [[ ! -e /usr/bin/quorate ]] || fail "the program was not removed"
    [[ -s /etc/quorate/quorate.toml ]] || fail "the configuration was removed"
}

check_tarball() {
    make_system_private
    tar -xf "$release/quorate_${version}_amd64.tar.gz"
    "quorate_${version}_amd64/deploy/install.sh" "quorate_${version}_amd64/quorate"
    use_installation
}

check_deb() {
    make_system_private
    dpkg --install "$release/quorate_${version}_amd64.deb"
    use_installation
    dpkg --remove quorate
    expect_removed
}

check_rpm() {
    # This machine's RPM database has no packages, so it cannot satisfy a dependency.
    local package=$release/quorate-$version-1.x86_64.rpm rpm=(rpm --dbpath "$work/rpmdb")
    make_system_private
    "${rpm[@]}" --install --nodeps "$package"
    use_installation
    "${rpm[@]}" --erase --nodeps quorate
    expect_removed
}

check_wheel() {
    python3 -m venv venv
    venv/bin/pip install --quiet --disable-pip-version-check --no-cache-dir --no-index --find-links "$release" quorate-server
    run_main_job env -i "HOME=$work" "$work/venv/bin/quorate"
}

# `quorate dev` starts its own program again, so only a root directory makes every node use the old loader.
check_glibc() {
    local sysroot
    sysroot=$("$checkout/scripts/toolchain.sh" amd64)/x86_64-conda-linux-gnu/sysroot
    mkdir -p root/{dev,etc,proc} "root$work"
    cp -a "$sysroot/lib64" root
    [[ $(chroot root /lib64/libc.so.6) == *"version 2.28."* ]] || fail "the root directory has another version of glibc"
    install -D -t root/usr/bin "$dist"/quorate{,-kafka}
    echo '127.0.0.1 localhost' >root/etc/hosts
    echo 'hosts: files' >root/etc/nsswitch.conf
    mount -t proc proc root/proc
    for device in null urandom; do
        touch "root/dev/$device"
        mount --bind "/dev/$device" "root/dev/$device"
    done
    run_main_job env -i "HOME=$work" "$(command -v chroot)" root /usr/bin/quorate
}

check_contents() {
    local expected sysroot
    (cd "$release" && sha256sum --check --quiet SHA256SUMS)
    [[ $(cut -d ' ' -f 3 "$release/SHA256SUMS" | sort) == "$(find "$release" -name 'quorate*' -printf '%f\n' | sort)" ]] ||
        fail "SHA256SUMS does not list every file"
    python3 "$checkout/tests/scripts/release_contents.py" "$release" "$version" "$work"

    mkdir deb rpm tarball
    dpkg-deb --extract "$release/quorate_${version}_arm64.deb" deb
    rpm2archive - <"$release/quorate-$version-1.aarch64.rpm" | tar -xz -C rpm
    tar -xf "$release/quorate_${version}_arm64.tar.gz" -C tarball
    expected=$("$dist/quorate" --version)
    sysroot=$("$checkout/scripts/toolchain.sh" arm64)/aarch64-conda-linux-gnu/sysroot
    for program in {deb,rpm}/usr/bin/quorate tarball/*/quorate {wheel,image}-arm64/quorate; do
        [[ $(qemu-aarch64 -L "$sysroot" "$program" --version) == "$expected" ]] || fail "$program is not $expected for Arm"
        qemu-aarch64 -L "$sysroot" "$program-kafka" --version >/dev/null || fail "$program-kafka does not run on Arm"
    done
    image-amd64/quorate-kafka --version >/dev/null
}

"check_$check"
echo "ok: $check"
