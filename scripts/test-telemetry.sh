#!/usr/bin/env bash
# Exports over TLS to the OpenTelemetry Collector's receiver, while the Java client and librdkafka push their metrics. All on loopback.
#   scripts/test-telemetry.sh    builds the broker unless THALWEG_BIN is set
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/setup.sh telemetry
[ -n "${THALWEG_BIN:-}" ] || cargo build --workspace --bin thalweg
binary="$(realpath "${THALWEG_BIN:-${CARGO_TARGET_DIR:-target}/debug/thalweg}")"
sources="$PWD/compat-tests/telemetry"
cache="${XDG_CACHE_HOME:-$HOME/.cache}/thalweg"
venv="$cache/telemetry/venv"
work="$(mktemp -d)"
trap 'jobs -pr | xargs -r kill; wait; rm -rf "$work"' EXIT

[ -d "$venv" ] || python3 -m venv "$venv"
"$venv/bin/pip" install --quiet -r "$sources/requirements.txt"
"$venv/bin/ruff" check --quiet --no-cache "$sources"
"$venv/bin/mypy" --strict --follow-imports skip --cache-dir "$cache/telemetry/mypy" "$sources"
(cd "$sources/receiver" && go build -o "$work/receiver" .)
cd "$work"

port="${THALWEG_TELEMETRY_PORT:-24200}"
broker="127.0.0.1:$port"
receiver="127.0.0.1:$((port + 1))"
openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=ca -keyout ca.key -out ca.pem 2>/dev/null
openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=receiver -keyout key.pem -out cert.pem -CA ca.pem -CAkey ca.key \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE 2>/dev/null
./receiver "$receiver" cert.pem key.pem >received.jsonl &
NO_PROXY=127.0.0.1 "$binary" start --data data --override "listeners=PLAINTEXT://$broker" \
    --override "thalweg.metrics.listener=127.0.0.1:$((port + 2))" \
    --override "thalweg.otlp.endpoint=https://$receiver" --override thalweg.otlp.ca.file=ca.pem \
    --override thalweg.otlp.span.ratio=1 --override thalweg.metrics.interval.ms=1000 \
    --override thalweg.metrics.topic.enable=true --override thalweg.audit.enable=true >log 2>&1 &
curl --silent --fail --retry 30 --retry-delay 1 --retry-all-errors --output /dev/null "http://127.0.0.1:$((port + 2))/readyz" || { cat log; exit 1; }

kafka() { java -cp "$cache/kafka-jars/*" "$1" --bootstrap-server "$broker" "${@:2}"; }
subscriptions() { kafka org.apache.kafka.tools.ClientMetricsCommand "$@"; }

subscriptions --alter --name java --metrics org.apache.kafka.producer. --interval 1000 --match client_software_name=apache-kafka-java
kafka org.apache.kafka.tools.ConfigCommand --alter --entity-type client-metrics --entity-name c \
    --add-config 'metrics=*,interval.ms=1000,match=[client_software_name=confluent-kafka-.*]'
[ "$(subscriptions --list | sort | xargs)" = "c java" ]
subscriptions --describe --name c | grep -F interval.ms=1000
kafka org.apache.kafka.tools.VerifiableProducer --topic t --max-messages 50 --throughput 10 >/dev/null
"$venv/bin/python" "$sources/check.py" "$broker" received.jsonl || { cat log; exit 1; }
subscriptions --delete --name java
[ "$(subscriptions --list)" = c ]
echo "telemetry: ok"
