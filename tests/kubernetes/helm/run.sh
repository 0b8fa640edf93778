#!/usr/bin/env bash
# Tests the Helm chart: its rendering, then against the API servers of several Kubernetes versions, and then in
# the cluster of cluster.py. Needs root.
#
#   run.sh IMAGE_FOLDER              all tests, with the image of scripts/image.sh
#   run.sh IMAGE_FOLDER COMMAND...   only COMMAND, such as bash, in the cluster
#   run.sh --no-image                only the tests that start no pod
#   run.sh --no-image COMMAND...     only COMMAND, against the newest API server
set -euo pipefail
image=$(realpath -- "${1:?the folder of the image, or --no-image}")
cd "$(dirname "${BASH_SOURCE[0]}")"
cache=${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}
PATH=$(printf '%s/bin:' "$cache"/{helm,kubernetes-{client,node,server}})$PATH:/usr/sbin
export PYTHONDONTWRITEBYTECODE=1

# The kubelet keeps its pods below this control group.
export QUORATE_CGROUP=quorate-kubelet-$$
trap 'find /sys/fs/cgroup -depth -type d -path "*/$QUORATE_CGROUP*" -delete 2>/dev/null || true' EXIT
namespaces=(--net --mount --pid)
# With version 1 of control groups, the pods can stay within the caller's limits.
[[ -e /sys/fs/cgroup/cgroup.controllers ]] || namespaces+=(--cgroup)

# Processes, addresses and mounts in these namespaces end with this script, however it ends.
in_cluster() { # arguments of cluster.py
    setpriv --pdeathsig KILL unshare "${namespaces[@]}" --fork --kill-child --mount-proc python3 cluster.py "$@"
}

if (($# > 1)); then
    [[ $1 != --no-image ]] || image=--api-server=$cache/kubernetes-server/bin/kube-apiserver
    in_cluster "$image" "${@:2}"
    exit
fi
python3 -m unittest --verbose test_rendering test_embedding
for server in kubernetes-server{-1.{30..33},}; do
    "$cache/$server/bin/kube-apiserver" --version
    in_cluster "--api-server=$cache/$server/bin/kube-apiserver" \
        python3 -m unittest --verbose --failfast test_api_server test_updates
done
[[ $1 != --no-image ]] || exit 0
for tests in test_release test_security; do
    in_cluster "$image" python3 -m unittest --verbose --failfast "$tests"
done
