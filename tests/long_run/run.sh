#!/usr/bin/env bash
# Runs main.py in a network namespace that has only a loopback interface. `make long-run` calls this script.
#
#   run.sh PROGRAM OLD_PROGRAM [--minutes N] [--rate N]
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
readonly driver_version=3.30.1
environment=${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}/python-long-run
python=$environment/bin/python
PATH=$PATH:/usr/sbin

if ! "$python" -c "import cassandra; assert cassandra.__version__ == '$driver_version'" 2>/dev/null; then
    "python$(<"$here/../../.python-version")" -m venv --clear "$environment"
    "$python" -m pip install --quiet --disable-pip-version-check "cassandra-driver==$driver_version"
fi

# The processes in these namespaces end with this script, however it ends.
namespaces=(--net --pid --mount-proc)
((EUID == 0)) || namespaces+=(--map-root-user)
PYTHONDONTWRITEBYTECODE=1 exec setpriv --pdeathsig KILL unshare "${namespaces[@]}" --fork --kill-child \
    sh -ec 'ip link set lo up; "$@"' sh "$python" -u "$here/main.py" "$@"
