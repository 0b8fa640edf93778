#!/usr/bin/env bash
# Installs the tools for the named jobs, and prints nothing if all are present.
#
#   scripts/setup.sh [JOB...]
#
#   build        compiling Quorate (the default)
#   dev          development builds, which download RocksDB
#   test         make test
#   budget       make budget
#   pgo          profile-guided optimization
#   image        make image
#   kafka        make kafka
#   arm64        make arm64
#   desktop      the check of the Rust driver for macOS and Windows
#   dist         make dist
#   kubernetes   make kubernetes
#   containers   the tests of the Dockerfile and the Compose file
#   namespaces   the tests that install the files of a release
#   fresh        the README's commands on a minimal Debian system
#   console      the browser tests
#   drivers      the tests with the Go, Java and Node.js drivers
#   latte        the load generator
#   migration    the tests that import from three versions of Cassandra
#   porcupine    the checker of transaction histories
#   wasm         the WebAssembly examples
#   processor    the tests on emulated processors, including Arm
#   s3           the tests with an S3 server and an Azure emulator
#   go, java, node, openssl, python, shellcheck   these tools alone
#
# Debian packages need root, or sudo without a password. Otherwise the script prints the command to
# run and fails.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cache=${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}
PATH=$cache/go/bin:$PATH:/usr/sbin

# Debian 12's Go is too old for tests/kubernetes.
readonly go_version=1.26.8
declare -rA go_sha256=(
    [amd64]=30c2b1bf7dcc88d3eb0a1364e47ddd9128edb3110a30e8a0ef61cd5856b31de7
    [arm64]=02b36b6787b3ac767668f630e2998df45a3b1f9ffee08d1bf3ef6487cd658d99
)

readonly seaweedfs_package=seaweedfs-4.18-hfc2019e_0
readonly seaweedfs_sha256=9267bfd6eaa3b3c0fd8278f28cca98b8f63c8593b1ab02b309aad26043445288
# Cassandra 3.11 and 4.1 do not run on Debian 12's Java 17.
readonly java8_package=openjdk-8.0.472-h4d9bdce_0
readonly java8_sha256=e59d670ce17e1b7aefd336f183690a1782d613070b1cf00bfb2ec66761651cc8
# For each directory in the cache: the conda-forge package, its SHA-256, and a program in it.
declare -rA deployment_tools=(
    [helm]="kubernetes-helm-4.2.0-h519d9b9_0 3ffe57d53a8e727ac8c896efad0c2cd334bda2aa9d79332a0b63beccbbff693b helm"
    [kubernetes-client]="kubernetes-client-1.34.3-h6950dcc_0 1d64241b9bc5bd6513094543b98e19ce80918b9df392cee6e001aebaafadcc8e kubectl"
    [kubernetes-node]="kubernetes-node-1.34.3-h6950dcc_0 d1f62e267993e810823d9feecd9937b0295115d285a703e345630a9df4131c16 kubelet"
    [kubernetes-server]="kubernetes-server-1.34.3-h6950dcc_0 631a0431adb3dde7c9599b4dc0f8b8b2c53d2c7bb3b1dc558f66adef0024c907 kube-apiserver"
    ["kubernetes-server-1.30"]="kubernetes-server-1.30.3-haa56f51_0 f56586392571c56af013cdf364167ae8dc7d7ab93acc06bab90d5133f62a60f6 kube-apiserver"
    ["kubernetes-server-1.31"]="kubernetes-server-1.31.4-h6d84b8b_0 ff4ff75dcfa1b8642d89129c31eca5b10898364553d1e4a8815766a5e8a636f8 kube-apiserver"
    ["kubernetes-server-1.32"]="kubernetes-server-1.32.3-h6d84b8b_0 2eef4c59ad4505b7b42c3e5aff72bb62fffa1d1c58f8ed8c90a339ff5f58cf6d kube-apiserver"
    ["kubernetes-server-1.33"]="kubernetes-server-1.33.4-hc050d84_0 a961963d4f91b4763933e3ca79fe67572a9a3a3826b1dfea4e159d0aca2f4cb9 kube-apiserver"
    [compose]="docker-compose-5.5.1-hfc2019e_0 3e0d851dd1a79de75ae7b07d4821179dac2724d870a76b207a6832670bec1bc0 docker-compose"
)
readonly azurite_version=3.37.0
# These versions run on Debian 12's Node.js 18.
readonly browser_tools=(@playwright/test@1.56.1 playwright-core@1.56.1 @axe-core/playwright@4.11.0 axe-core@4.11.0)

packages=()
reasons=()
missing_tools=()
needs_go=false
needs_seaweedfs=false
needs_java8=false
needs_azurite=false
needs_browser_tools=false

die() {
    echo "setup: $*" >&2
    exit 1
}

need() { # package, reason
    packages+=("$1")
    reasons+=("$1 ($2)")
}

need_program() { # program, package, reason
    type -P "$1" >/dev/null || need "$2" "$3"
}

need_conda_tools() { # name of the program to install
    need_program curl curl "downloads $1"
    need_program unzip unzip "unpacks $1"
    need_program zstd zstd "unpacks $1"
}

need_deployment_tool() { # key of deployment_tools
    if [[ ! -x $cache/$1/bin/${deployment_tools[$1]##* } ]]; then
        missing_tools+=("$1")
        need_conda_tools "$1"
    fi
}

rustup_add() { # kind, names...
    if ! command -v rustup >/dev/null || ! rustup "$1" add "${@:2}"; then
        die "please install ${*:2} for your Rust toolchain: rustup $1 add ${*:2}"
    fi
}

has_rust_target() { # target
    [[ -d $(rustc --print target-libdir --target "$1" 2>/dev/null) ]]
}

check() { # job
    case $1 in
        build)
            command -v cargo >/dev/null || die "cargo not found: install Rust 1.100 or newer with rustup"
            need_program c++ g++ "compiles RocksDB"
            need_program make make "builds jemalloc"
            "$here/../crates/io/storage/rocksdb/build.sh" --has-libclang || need libclang-dev "reads RocksDB's C header"
            ;;
        dev)
            check build
            need_conda_tools RocksDB
            ;;
        test)
            check dev
            check openssl
            check shellcheck
            check console
            { cargo fmt --version && cargo clippy --version; } >/dev/null 2>&1 || rustup_add component rustfmt clippy
            need_program ip iproute2 "sets up the network namespaces of tests"
            need_program kill procps "sends signals to test nodes"
            need_program python3 python3 "runs the tests and the Python drivers"
            need_program promtool prometheus "checks the metrics and alert rules"
            need_program rsyslogd rsyslog "receives the audit log"
            python3 -c 'import venv, ensurepip' 2>/dev/null || need python3-venv "installs the Python drivers and linters"
            ;;
        budget)
            check build
            need_program vgdb valgrind "counts instructions"
            ;;
        pgo)
            if [[ ! -x $(rustc --print target-libdir)/../bin/llvm-profdata ]]; then
                llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
                type -P "llvm-profdata-$llvm" >/dev/null || rustup component add llvm-tools 2>/dev/null ||
                    need "llvm-$llvm" "merges profiles"
            fi
            ;;
        image)
            check build
            need_program umoci umoci "assembles the container image"
            ;;
        arm64)
            check dev
            need_program aarch64-linux-gnu-gcc gcc-aarch64-linux-gnu "links the static binary for Arm"
            [[ -e /usr/aarch64-linux-gnu/lib/libc.a ]] || need libc6-dev-arm64-cross "is a part of that binary"
            target=aarch64-unknown-linux-gnu
            has_rust_target $target || rustup_add target $target
            ;;
        desktop)
            for target in aarch64-apple-darwin x86_64-pc-windows-msvc; do
                has_rust_target $target || rustup_add target $target
            done
            ;;
        dist)
            check image
            check python
            need_program rpmbuild rpm "builds the RPM"
            python3 -c 'import venv, ensurepip' 2>/dev/null || need python3-venv "installs the wheel in its test"
            ;;
        kafka)
            check build
            need_program perl perl "configures OpenSSL"
            ;;
        kubernetes)
            check image
            check go
            need_program runc runc "runs the containers of pods"
            need_program ip iproute2 "creates the networks of pods"
            need_program openssl openssl "creates the certificate of pods"
            need_program python3 python3 "runs the tests of the chart"
            need_program zstd zstd "unpacks a support bundle"
            need_program etcd etcd-server "stores the objects of Kubernetes"
            need_program containerd containerd "runs the kubelet's containers"
            need_program catatonit catatonit "holds the namespaces of a pod"
            [[ -x /usr/lib/cni/bridge ]] || need containernetworking-plugins "connects the kubelet's pods"
            for tool in helm kubernetes-{client,node,server} kubernetes-server-1.{30..33}; do
                need_deployment_tool "$tool"
            done
            ;;
        containers)
            need_program buildah buildah "builds the image"
            need_program podman podman "runs the containers"
            need_program runc runc "runs the containers"
            need_program ip iproute2 "sets up the network namespace of the test"
            need_program iptables iptables "publishes the ports of containers"
            need_program curl curl "asks whether a node is ready"
            need_program python3 python3 "runs the Python driver"
            python3 -c 'import venv, ensurepip' 2>/dev/null || need python3-venv "installs the Python driver"
            [[ -x /usr/lib/podman/netavark ]] || need netavark "connects the containers"
            [[ -x /usr/lib/podman/aardvark-dns ]] || need aardvark-dns "resolves the names of containers"
            need_deployment_tool compose
            ;;
        console)
            check node
            need_program chromium chromium "runs the browser tests"
            grep -qsxF "${browser_tools[*]}" "$cache/browser-tools/installed" || needs_browser_tools=true
            ;;
        drivers)
            check go
            check node
            check java
            ;;
        java)
            need_program javac default-jdk-headless "compiles the Java test programs, and runs Cassandra"
            need_program mvn maven "downloads the Java driver and Cassandra"
            ;;
        migration)
            check java
            need_program openssl openssl "creates Cassandra's keystore"
            if [[ ! -x $cache/java8/bin/java ]]; then
                needs_java8=true
                need_conda_tools "Java 8"
            fi
            ;;
        latte | openssl)
            need_program pkg-config pkg-config "finds OpenSSL"
            pkg-config --exists openssl 2>/dev/null || need libssl-dev "compiles ScyllaDB's driver"
            ;;
        wasm)
            has_rust_target wasm32-unknown-unknown || rustup_add target wasm32-unknown-unknown
            need_program clang clang "compiles the C example"
            need_program wasm-ld lld "links the C example"
            ;;
        fresh) need_program debootstrap debootstrap "installs a minimal Debian system" ;;
        namespaces) need_program ip iproute2 "sets up the network namespace of the test" ;;
        porcupine) check go ;;
        processor) need_program qemu-x86_64 qemu-user "emulates older processors" ;;
        s3)
            check node
            grep -qsF "\"$azurite_version\"" "$cache/azurite/package.json" || needs_azurite=true
            if [[ ! -x $cache/seaweedfs/bin/weed ]]; then
                needs_seaweedfs=true
                need_conda_tools SeaweedFS
            fi
            ;;
        go)
            if ! GOTOOLCHAIN=local go -C "$here/../tests/kubernetes" list -m >/dev/null 2>&1; then
                needs_go=true
                need_program curl curl "downloads Go"
                need_program unzip unzip "unpacks Go"
            fi
            ;;
        node)
            need_program node nodejs "runs JavaScript programs"
            need_program npm npm "installs JavaScript packages"
            ;;
        python) need_program python3 python3 "runs the release tier" ;;
        shellcheck) need_program shellcheck shellcheck "lints shell scripts" ;;
        *) die "unknown job '$1'; the top of $0 lists the jobs" ;;
    esac
}

install_packages() {
    local as_root=() why
    [[ $(id -u) == 0 ]] || as_root=(sudo -n)
    if ! command -v apt-get >/dev/null || ! "${as_root[@]}" true 2>/dev/null; then
        printf -v why '%s, ' "${reasons[@]}"
        die "please install ${why%, }: sudo apt-get install -y ${packages[*]}"
    fi
    echo "setup: installing ${packages[*]}" >&2
    "${as_root[@]}" apt-get update -qq
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive \
        apt-get install -y -qq --no-install-recommends "${packages[@]}" >/dev/null
}

# Downloads the toolchain module that the go command itself uses for upgrades. scripts/env.sh puts it
# on the PATH.
install_go() {
    local architecture name partial=$cache/go.partial
    case $(uname -m) in
        x86_64) architecture=amd64 ;;
        aarch64) architecture=arm64 ;;
        *) die "please install Go $go_version or newer" ;;
    esac
    name=v0.0.1-go$go_version.linux-$architecture
    echo "setup: installing Go $go_version into $cache/go" >&2
    rm -rf "$partial" "$cache/go"
    mkdir -p "$partial"
    curl --silent --show-error --fail --location --output "$partial/go.zip" \
        "https://proxy.golang.org/golang.org/toolchain/@v/$name.zip"
    sha256sum --check --quiet <<<"${go_sha256[$architecture]}  $partial/go.zip"
    unzip -q -d "$partial" "$partial/go.zip"
    # A module archive has no file modes, and its nested go.mod files are renamed.
    chmod -R +x "$partial/golang.org/toolchain@$name"/{bin,pkg/tool}
    find "$partial" -name _go.mod -execdir cp _go.mod go.mod ';'
    mv "$partial/golang.org/toolchain@$name" "$cache/go"
    rm -rf "$partial"
}

# Unpacks a conda-forge package that runs without its dependencies.
install_from_conda() { # directory in the cache, package, SHA-256, program
    local partial=$cache/$1.partial
    [[ $(uname -m) == x86_64 ]] || die "please install ${2%-*} as $cache/$1/bin/$4"
    echo "setup: installing ${2%-*} into $cache/$1" >&2
    rm -rf "$partial" "${cache:?}/$1"
    "$here/conda-package.sh" "$2" "$3" "$partial"
    mv "$partial" "$cache/$1"
}

install_from_npm() { # directory in the cache, packages...
    local partial=$cache/$1.partial
    echo "setup: installing ${*:2} into $cache/$1" >&2
    rm -rf "$partial" "${cache:?}/$1"
    npm install --prefix "$partial" --save-exact --ignore-scripts --no-audit --no-fund --loglevel=error \
        "${@:2}" >/dev/null
    echo "${*:2}" >"$partial/installed"
    mv "$partial" "$cache/$1"
}

# Lets plain cargo reuse what make has compiled. CARGO_TARGET_DIR overrides this for both.
share_target_directory() {
    local file=$here/../.cargo/local.toml directory=${cache//\\/\\\\}/target setting
    setting="build.target-dir = \"${directory//\"/\\\"}\" # written by scripts/setup.sh"
    # A file without that comment is the user's.
    if [[ ! -e $file ]] || [[ $(<"$file") == build.target-dir*setup.sh && $(<"$file") != "$setting" ]]; then
        echo "$setting" >"$file"
    fi
}

[[ ! -w $here/../.cargo ]] || share_target_directory
for job in "${@:-build}"; do
    check "$job"
done
((${#packages[@]} == 0)) || install_packages
! "$needs_go" || install_go
! "$needs_seaweedfs" || install_from_conda seaweedfs "$seaweedfs_package" "$seaweedfs_sha256" weed
! "$needs_java8" || install_from_conda java8 "$java8_package" "$java8_sha256" java
for tool in "${missing_tools[@]}"; do
    read -r package sha256 program <<<"${deployment_tools[$tool]}"
    install_from_conda "$tool" "$package" "$sha256" "$program"
done
! "$needs_azurite" || install_from_npm azurite "azurite@$azurite_version"
! "$needs_browser_tools" || install_from_npm browser-tools "${browser_tools[@]}"
