#!/usr/bin/env bash
# Tests the Helm chart: first its rendering, then in the Kubernetes cluster of cluster.py. Needs root.
#
#   run.sh IMAGE_FOLDER [COMMAND...]   with the image of scripts/image.sh; COMMAND, such as bash, replaces the tests
set -euo pipefail
image=$(realpath -- "${1:?the folder of the image}")
shift
cd "$(dirname "${BASH_SOURCE[0]}")"
cache=${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}
PATH=$(printf '%s/bin:' "$cache"/{helm,kubernetes-{client,node,server}})$PATH:/usr/sbin
export PYTHONDONTWRITEBYTECODE=1
if (($# == 0)); then
    python3 -m unittest --verbose test_rendering
    set -- python3 -m unittest --verbose --failfast test_release
fi

# The kubelet keeps its pods below this control group.
export QUORATE_CGROUP=quorate-kubelet-$$
trap 'find /sys/fs/cgroup -depth -type d -path "*/$QUORATE_CGROUP*" -delete 2>/dev/null || true' EXIT
namespaces=(--net --mount --pid)
# With version 1 of control groups, the pods can stay within the caller's limits.
[[ -e /sys/fs/cgroup/cgroup.controllers ]] || namespaces+=(--cgroup)

# Processes, addresses and mounts in these namespaces end with this script, however it ends.
setpriv --pdeathsig KILL unshare "${namespaces[@]}" --fork --kill-child --mount-proc python3 cluster.py "$image" "$@"
