#!/usr/bin/env bash
# Runs the rendered Helm chart without a Kubernetes cluster; cluster.go says how. helm/run.sh uses a real one.
#
#   run.sh IMAGE_FOLDER [CASES]   with the image of scripts/image.sh; all cases, or those that match an expression
#   run.sh --build                only compiles
#
# Where the machine cannot run them, the cases are named as skipped; with QUORATE_KUBERNETES=required that fails.
# With QUORATE_POD_LOGS=1 the pods' logs are printed also when nothing fails.
set -euo pipefail
: "${1:?the folder of the image, or --build}"
image=$(realpath -m -- "$1")
cd "$(dirname "${BASH_SOURCE[0]}")"
runner=${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}/kubernetes/runner
PATH=${runner%/*/*}/helm/bin:$PATH:/usr/sbin

# Processes, addresses and mounts in these namespaces end with this script, however it ends.
apart=(setpriv --pdeathsig KILL unshare --net --mount --pid --fork --kill-child --mount-proc)

skip() { # reason
    if [[ ${QUORATE_KUBERNETES:-} == required ]]; then
        echo "kubernetes: required, but $1" >&2
        exit 1
    fi
    sed -n "s|^\t*{\"\(.*\)\", [a-zA-Z]*},$|kubernetes: \1: skipped, $1|p" cases_test.go
    exit 0
}

go list -m >/dev/null 2>&1 || skip "there is no Go $(sed -n 's/^go //p' go.mod) or newer"
if [[ $1 != --build ]]; then
    [[ $(id -u) == 0 ]] || skip "only root can run the containers"
    for tool in runc umoci ip openssl helm; do
        command -v "$tool" >/dev/null || skip "there is no $tool (scripts/setup.sh kubernetes)"
    done
    "${apart[@]}" sh -c 'ip link add type bridge && ip link add type veth' 2>/dev/null ||
        skip "namespaces with a network cannot be made here"
    [[ -w /sys/fs/cgroup/memory || -w /sys/fs/cgroup/cgroup.procs ]] || skip "cgroups cannot be made here"
fi

# The runner mostly waits: compiling it fast matters more than what comes of it.
CGO_ENABLED=0 go test -c -vet=off -gcflags=all='-N -l -dwarf=false' -ldflags='-s -w' -o "$runner"
[[ $1 != --build ]] || exit 0

# Only empty cgroups outlive a runner that is killed.
export QUORATE_CGROUP_PREFIX=quorate-pod-$$-
trap 'find /sys/fs/cgroup -type d -name "$QUORATE_CGROUP_PREFIX*" -delete 2>/dev/null || true' EXIT
# shellcheck disable=SC2016 # expanded inside
"${apart[@]}" sh -ec '
    umask 022
    mount -t tmpfs -o mode=755 pods /run
    ip link set lo up
    ip netns add first # the first one sets their folder up, which several at once would get wrong
    umoci unpack --image "$1:quorate" /run/image
    install -D -t /run/manifests ../../deploy/kubernetes/certificate.sh
    echo "{namespace: quorate, resources: [chart.yaml]}" >/run/manifests/kustomization.yaml
    helm template quorate ../../deploy/helm --namespace quorate --kube-version 1.37.0 -f ../../deploy/helm/production.yaml \
        --set tls.source=secret,superuser.generate=false,scaleGuard=false >/run/manifests/chart.yaml
    exec "$2" -test.v -test.parallel 8 -test.timeout 15m -test.run "//($3)"
' sh "$image" "$runner" "${2:-}"
