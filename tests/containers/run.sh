#!/usr/bin/env bash
# Builds the last stage of deploy/Dockerfile with buildah, and runs the commands of docs/operate/containers.md
# with podman and Compose. Needs root and `scripts/setup.sh containers`.
#
#   run.sh PROGRAM           a quorate binary; if it is dynamically linked, its libraries become the base image
#   run.sh PROGRAM ARCHIVE   tests the image in an archive of `make dist` instead, which must hold the same version
set -euo pipefail
program=$(realpath -- "${1:?the path of the quorate binary}")
archive=${2:+$(realpath -- "$2")}
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
cache=${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}
python=$cache/containers-python/bin/python
PATH=$cache/compose/bin:$PATH:/usr/sbin

if (($$ != 1)); then
    if ! "$python" -c 'import cassandra' 2>/dev/null; then
        "python$(<.python-version)" -m venv --clear "$cache/containers-python"
        "$python" -m pip install --quiet --disable-pip-version-check cassandra-driver==3.30.1
    fi
    export QUORATE_CGROUP=quorate-containers-$$
    trap 'find /sys/fs/cgroup -depth -type d -path "*/$QUORATE_CGROUP*" -delete 2>/dev/null || true' EXIT
    # Processes, addresses and mounts in these namespaces end with this script, however it ends.
    setpriv --pdeathsig KILL unshare --net --mount --pid --fork --kill-child --mount-proc tests/containers/run.sh "$program" "$archive"
    exit
fi

for directory in /run /var/lib /var/cache /dev/shm; do
    mount -t tmpfs -o mode=755 scratch "$directory"
done
ip link set lo up
export HOME=/run/home CONTAINERS_CONF=/run/containers.conf STORAGE_DRIVER=overlay DOCKER_HOST=unix:///run/podman.sock
mkdir -p "$HOME" /run/context /run/base
cat >"$CONTAINERS_CONF" <<END
[containers]
default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=1024:1024"] # raising them needs CAP_SYS_RESOURCE
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
[network]
network_backend = "netavark"
network_config_dir = "/run/networks"
END

docker() {
    if [[ $1 == run ]]; then
        podman run --cgroup-parent "$QUORATE_CGROUP" "${@:2}"
    else
        podman "$@"
    fi
}

# Compose cannot pass options to podman, but it can merge a second file.
for node in 1 2 3; do
    echo "  node$node: {cgroup_parent: $QUORATE_CGROUP}"
done | sed '1i services:' >/run/override.yaml
compose() {
    docker-compose --progress quiet -f deploy/compose.yaml -f /run/override.yaml "$@"
}

until_true() { # command...
    local deadline=$((SECONDS + 180))
    until "$@" >/run/last-attempt 2>&1; do
        if ((SECONDS > deadline)); then
            echo "timed out waiting for: $*" >&2
            cat /run/last-attempt >&2
            podman ps --all --quiet | xargs -r -n 1 podman logs --tail 20 >&2
            exit 1
        fi
        sleep 1
    done
}

wait_until_ready() { # addresses...
    for address in "$@"; do
        until_true curl --fail-with-body --silent --show-error --noproxy '*' "http://$address:9180/ready"
    done
}

driver() {
    "$python" tests/containers/driver.py "$@"
}

build_image() {
    local base=scratch libraries container
    cp "$program" /run/context/quorate
    libraries=$(ldd "$program" 2>/dev/null | grep -o '/[^ ]*' || true)
    if [[ $libraries ]]; then
        xargs cp --dereference --parents --target-directory /run/base <<<"$libraries"
        container=$(buildah from scratch)
        buildah copy --quiet "$container" /run/base /
        base=localhost/libraries
        buildah commit --quiet --rm "$container" "$base" >/dev/null
    fi
    buildah build --quiet --pull-never -f deploy/Dockerfile -t quorate --build-arg PROGRAM=prebuilt --build-arg "BASE=$base" /run/context
}

echo "containers: the image"
if [[ $archive ]]; then
    image=$(podman pull --quiet "oci-archive:$archive")
    podman tag "$image" quorate
else
    build_image
fi
[[ $(docker run --rm quorate --version) == "$("$program" --version)" ]]

echo "containers: quorate dev"
docker run --rm quorate dev -- quorate shell -e 'SELECT key FROM system.local'
docker run --rm quorate dev --temporary -- quorate shell -e 'SELECT key FROM system.local'

echo "containers: one node, as the manual starts it"
command=$(sed -n '/^docker run --detach/,/[^\\]$/p' docs/operate/containers.md)
eval "${command:?the manual has no docker run command}"
wait_until_ready 127.0.0.1
driver write 1 127.0.0.1
docker exec quorate quorate check-config
docker stop quorate
[[ $(docker inspect --type container --format '{{.State.ExitCode}}' quorate) == 0 ]]
docker rm quorate
eval "$command"
wait_until_ready 127.0.0.1
driver read 1 127.0.0.1
"$program" admin status
docker rm --force --time 0 quorate

echo "containers: a test database with an initial script, as the manual starts it"
mkdir /run/application
install -m 644 /dev/stdin /run/application/schema.cql <<END
CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1};
CREATE TABLE shop.rows (n int PRIMARY KEY);
INSERT INTO shop.rows (n) VALUES (7);
END
command=$(sed -n '/^docker run --rm/,/[^\\]$/p' docs/operate/containers.md)
(cd /run/application && eval "${command:?the manual has no command for quorate dev}") &>/run/dev.log &
database=$!
until_true sh -c 'cat /run/dev.log && grep -q "open a shell" /run/dev.log'
driver read 1 127.0.0.1
docker stop --time 120 quorate-dev
wait "$database"
rows=$(docker run --rm --volume /run/application/schema.cql:/schema.cql:ro quorate \
    dev 3 --temporary --init /schema.cql -- quorate shell --format csv -e 'SELECT n FROM shop.rows')
[[ $(tail -n 1 <<<"$rows") == 7 ]]

echo "containers: three nodes with Compose"
# Without systemd, podman logs that it cannot schedule the health checks. One is run by hand below.
podman system service --time 0 "$DOCKER_HOST" 2>/run/podman.log &
until_true test -S /run/podman.sock
compose up --detach
wait_until_ready 10.231.0.1{1,2,3}
driver write 3 10.231.0.11
podman healthcheck run quorate-node2-1
compose exec -T node1 quorate admin status
compose down
compose up --detach
wait_until_ready 10.231.0.1{1,2,3}
driver read 3 10.231.0.12
"$program" shell -e 'SELECT * FROM shop.rows'
curl --fail --silent --show-error --noproxy '*' --output /dev/null http://127.0.0.1:9180/console/
compose down --volumes
echo "containers: passed"
