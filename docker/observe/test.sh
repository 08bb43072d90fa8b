#!/usr/bin/env bash
# Has a real Prometheus scrape a secured node under load, loads the alert rules, and asks what the dashboard's panels ask.
#   docker/observe/test.sh THALWEG [DASHBOARD.json…]    other dashboards: which of their panels find nothing
# Installs Debian's prometheus if it is missing.
set -euo pipefail
thalweg="$(realpath "$1")"
shift
others=()
for other in "$@"; do others+=("$(realpath "$other")"); done
cd "$(dirname "$0")"
if ! type -P prometheus promtool >/dev/null; then
    as_root=()
    [ "$(id -u)" -eq 0 ] || as_root=(sudo)
    "${as_root[@]}" apt-get update -qq
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends prometheus >/dev/null
fi
promtool check rules alerts.yml
promtool test rules alerts.test.yml

port="${PORT:-24390}"
export THALWEG_BOOTSTRAP="127.0.0.1:$port"
work="$(mktemp -d)"
started=()
finish() {
    local status=$?
    [ "${#started[@]}" -eq 0 ] || kill "${started[@]}" 2>/dev/null || true
    wait
    [ "$status" -eq 0 ] || tail -n 20 "$work"/*.log
    rm -rf "$work"
    exit "$status"
}
trap finish EXIT
patiently() {
    for _ in $(seq 120); do
        "$@" >/dev/null 2>&1 && return
        sleep 0.5
    done
    "$@"
}

export THALWEG_CONFIG="$work/client.properties"
printf '%s\n' security.protocol=SASL_PLAINTEXT sasl.mechanism=PLAIN sasl.username=app sasl.password=a >"$THALWEG_CONFIG"
echo b >"$work/password"
"$thalweg" start --data "$work/data" --override "listeners=SASL_PLAINTEXT://127.0.0.1:$port" --override sasl.enabled.mechanisms=PLAIN \
    --override 'listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required user_app="a" user_prometheus="b";' \
    --override "thalweg.metrics.listener=127.0.0.1:$((port + 1))" >"$work/thalweg.log" 2>&1 &
started+=($!)
# The labels that a scrape configuration of Strimzi adds.
cat >"$work/prometheus.yml" <<END
global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [$PWD/alerts.yml]
scrape_configs:
  - job_name: thalweg
$(grep basic_auth prometheus.yml)
    static_configs:
      - targets: ["127.0.0.1:$((port + 1))"]
        labels: {namespace: n, strimzi_io_cluster: c, strimzi_io_name: c-kafka, kubernetes_pod_name: c-kafka-0, container: kafka}
END
prometheus --config.file "$work/prometheus.yml" --storage.tsdb.path "$work/prometheus" \
    --web.listen-address "127.0.0.1:$((port + 2))" >"$work/prometheus.log" 2>&1 &
started+=($!)

patiently "$thalweg" topic list
"$thalweg" topic create orders -p 6 >/dev/null
# Records all the while, and a group that reads them.
while seq 1000 && sleep 0.1; do :; done 2>/dev/null | "$thalweg" produce orders >"$work/produce.log" 2>&1 &
started+=($!)
"$thalweg" consume orders --group billing >/dev/null 2>"$work/consume.log" &
started+=($!)
# One that is refused, so that there are errors to count.
echo nothing | "$thalweg" produce 'no such/name' >/dev/null 2>&1 || true

url="http://127.0.0.1:$((port + 2))"
patiently curl -fsS "$url/-/ready"
sleep 20
if curl -fsS "$url/api/v1/rules" | grep -o '"health":"err"[^}]*'; then
    exit 1
fi
python3 panels.py "$url" grafana/thalweg.json
[ "${#others[@]}" -eq 0 ] || python3 panels.py "$url" "${others[@]}" || true
