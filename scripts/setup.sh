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
#   cassandra    the comparisons with Cassandra 5.0 and 6.0
#   latte        the load generator
#   migration    the tests that import from three versions of Cassandra
#   porcupine    the checker of transaction histories
#   wasm         the WebAssembly examples
#   processor    the tests on emulated processors, including Arm
#   s3           the tests with an S3 server and an Azure emulator
#   go, java, node, openssl, python, shellcheck   these tools alone
#
# Debian packages need root, or sudo without a password. Otherwise the script prints the command to
# run and fails. It also fails if Python, Java, Maven or Node.js is missing or too old: Debian 12 has
# no packages of the required versions.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cache=${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}
PATH=$cache/go/bin:$PATH:/usr/sbin

# Python stays behind its latest release until cassandra-driver and lz4 have wheels for that one.
python_version=$(<"$here/../.python-version")
readonly python_version java_version=25 maven_version=3.10 node_version=26
# This release is installed if the system's Go is older than the modules require.
readonly go_version=1.27.5
declare -rA go_sha256=(
    [amd64]=4759eb3a2fe575e774414e1d470f4ba6306dabcd41721064d788ef09836a1476
    [arm64]=925e6c32e83fc4081e5728484cfb43feefb530e39d38ee355a9753dba7d0993e
)

readonly seaweedfs_package=seaweedfs-4.18-hfc2019e_0
readonly seaweedfs_sha256=9267bfd6eaa3b3c0fd8278f28cca98b8f63c8593b1ab02b309aad26043445288
# Cassandra 3.11 and 4.1 do not run on Java 17 or newer.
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
readonly azurite_version=3.38.0
readonly browser_tools=(@playwright/test@1.66.1 playwright-core@1.66.1 @axe-core/playwright@4.14.1 axe-core@4.14.2)

packages=()
reasons=()
missing_tools=()
needs_go=false
needs_seaweedfs=false
needs_java8=false
needs_java17=false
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

require_version() { # name, oldest version, command that prints the version...
    local found=none
    [[ ! $("${@:3}" 2>/dev/null) =~ [0-9]+(\.[0-9]+)* ]] || found=${BASH_REMATCH[0]}
    if [[ $found == none ]] || ! printf '%s\n' "$2" "$found" | sort --version-sort --check=quiet; then
        die "please install $1 $2 or newer, and put $3 on the PATH (found: $found)"
    fi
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
            check python
            { cargo fmt --version && cargo clippy --version; } >/dev/null 2>&1 || rustup_add component rustfmt clippy
            need_program ip iproute2 "sets up the network namespaces of tests"
            need_program kill procps "sends signals to test nodes"
            need_program promtool prometheus "checks the metrics and alert rules"
            need_program rsyslogd rsyslog "receives the audit log"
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
            ;;
        kafka)
            check build
            need_program perl perl "configures OpenSSL"
            ;;
        kubernetes)
            check image
            check go
            check python
            need_program runc runc "runs the containers of pods"
            need_program ip iproute2 "creates the networks of pods"
            need_program openssl openssl "creates the certificate of pods"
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
            check python
            need_program buildah buildah "builds the image"
            need_program podman podman "runs the containers"
            need_program runc runc "runs the containers"
            need_program ip iproute2 "sets up the network namespace of the test"
            need_program iptables iptables "publishes the ports of containers"
            need_program curl curl "asks whether a node is ready"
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
            require_version JDK "$java_version" javac --version
            require_version Maven "$maven_version" mvn --batch-mode --version
            ;;
        cassandra)
            check java
            if [[ ! -x $cache/java17/bin/java ]]; then
                needs_java17=true
                compgen -G '/usr/lib/jvm/java-17-openjdk-*/bin/java' >/dev/null ||
                    need openjdk-17-jre-headless "runs Cassandra 5.0 and 6.0"
            fi
            ;;
        migration)
            check cassandra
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
            require_version Node.js "$node_version" node --version
            type -P npm >/dev/null || die "please install npm, which comes with Node.js"
            ;;
        python)
            require_version Python "$python_version" python3 --version
            "python$python_version" -c 'import venv, ensurepip' 2>/dev/null ||
                die "please install python$python_version with its venv module: the tests run the Python driver on it"
            ;;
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

# Cassandra 5.0 and 6.0 do not run on Java 25. The tests find their Java through this link.
link_java17() {
    local homes=(/usr/lib/jvm/java-17-openjdk-*)
    mkdir -p "$cache"
    ln -sfT "${homes[0]}" "$cache/java17"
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
! "$needs_java17" || link_java17
for tool in "${missing_tools[@]}"; do
    read -r package sha256 program <<<"${deployment_tools[$tool]}"
    install_from_conda "$tool" "$package" "$sha256" "$program"
done
! "$needs_azurite" || install_from_npm azurite "azurite@$azurite_version"
! "$needs_browser_tools" || install_from_npm browser-tools "${browser_tools[@]}"
