#!/usr/bin/env bash
# Tests the schema registry with Confluent's clients, and compares its verdicts with Apache Avro's. Everything listens on loopback.
#   scripts/test-registry.sh [python] [node] [go] [avro]    all by default; builds the broker unless THALWEG_BIN is set
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/setup.sh registry
[ -n "${THALWEG_BIN:-}" ] || cargo build --workspace --bin thalweg
binary="$(realpath "${THALWEG_BIN:-${CARGO_TARGET_DIR:-target}/debug/thalweg}")"
sources="$PWD/compat-tests/registry"
cache="${XDG_CACHE_HOME:-$HOME/.cache}/thalweg/registry"
mkdir -p "$cache"
work="$(mktemp -d)"
trap 'jobs -pr | xargs -r kill; wait; rm -rf "$work"' EXIT

port="${THALWEG_REGISTRY_PORT:-24100}"
url="http://127.0.0.1:$((port + 1))"
"$binary" start --data "$work/data" --override "listeners=PLAINTEXT://127.0.0.1:$port" \
    --override "thalweg.metrics.listener=${url#http://}" >"$work/log" 2>&1 &
curl --silent --fail --retry 30 --retry-delay 1 --retry-all-errors --output /dev/null "$url/subjects" || { cat "$work/log"; exit 1; }

check_python() {
    [ -d "$cache/venv" ] || python3 -m venv "$cache/venv"
    "$cache/venv/bin/pip" install --quiet -r "$sources/python/requirements.txt"
    "$cache/venv/bin/python" "$sources/python/clients.py" "$url"
    "$cache/venv/bin/python" "$sources/python/command_line.py" "$url" "127.0.0.1:$port" "$binary"
    "$cache/venv/bin/ruff" check --quiet --no-cache "$sources/python"
    "$cache/venv/bin/mypy" --strict --follow-imports skip --cache-dir "$cache/mypy" "$sources/python"
}

check_node() {
    cp "$sources"/node/* "$cache"
    (cd "$cache" && npm install --silent --ignore-scripts --no-audit && node clients.js "$url")
}

check_go() {
    (cd "$sources/go" && go run . "$url")
}

check_avro() {
    mvn --quiet --file "$sources/avro/pom.xml" dependency:build-classpath "-Dmdep.outputFile=$work/classpath"
    java -cp "$(cat "$work/classpath")" "$sources/avro/Verdicts.java" "$url" "${THALWEG_AVRO_PAIRS:-3000}"
}

[ $# -gt 0 ] || set -- python node go avro
for part in "$@"; do
    "check_$part"
done
