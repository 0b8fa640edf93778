#!/usr/bin/env bash
# Tests the Kafka sink and examples/feed_to_kafka.py with a real broker, in a network namespace that has only a loopback
# interface. With arguments, it runs that command beside a broker instead, such as a benchmark.
# Run it under scripts/env.sh. QUORATE_BIN names another binary than the development build.
set -euo pipefail
readonly kafka_version=4.4.0 client_version=2.16.2
quorate=$(realpath -m -- "${QUORATE_BIN:-${CARGO_TARGET_DIR:?run this under scripts/env.sh}/debug/quorate}")
cd "$(dirname "${BASH_SOURCE[0]}")"
cache=${QUORATE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate}
jars=$cache/kafka-$kafka_version
python=$cache/python-kafka/bin/python
PATH=$PATH:/usr/sbin

if [[ ! -d $jars ]]; then
    mvn -q -B org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies \
        "-Dkafka.version=$kafka_version" "-DoutputDirectory=$jars.partial"
    mv "$jars.partial" "$jars"
fi
if ! "$python" -c "import confluent_kafka as k; assert k.__version__ == '$client_version'" 2>/dev/null; then
    python3 -m venv --clear "$cache/python-kafka"
    "$python" -m pip install --quiet --disable-pip-version-check "confluent-kafka==$client_version"
fi

# The processes in these namespaces end with this script, however it ends.
namespaces=(--net --pid --mount-proc)
((EUID == 0)) || namespaces+=(--map-root-user)
isolated() {
    PYTHONDONTWRITEBYTECODE=1 setpriv --pdeathsig KILL unshare "${namespaces[@]}" --fork --kill-child \
        sh -ec 'ip link set lo up; "$@"' sh "$@"
}
if (($#)); then
    isolated "$python" broker.py "$jars" "$@"
    exit
fi

# A release has the sink beside its binary. The development build does not include it.
sink=${quorate%/*}/quorate-kafka
if [[ $quorate == */debug/quorate || ! -x $sink ]]; then
    cargo build --workspace --features quorate-kafka/program --bin quorate-kafka --test command_line
    sink=$CARGO_TARGET_DIR/debug/quorate-kafka
fi
isolated timeout 20m "$python" sink.py "$quorate" "$sink" "$jars"
isolated "$quorate" dev --temporary -- timeout 15m "$python" exactly_once.py "$quorate" "$jars"
