#!/usr/bin/env bash
# Produces 1 MB/s at an edge node for DURATION seconds (default 120). The core is down for the third quarter of that time. Fails unless
# every record arrives, and the edge's resident memory stays within 64 MB. THALWEG_BIN names the binary; the default is a release build.
set -euo pipefail
cd "$(dirname "$0")/.."
scripts/setup.sh measure-edge
if [ -z "${THALWEG_BIN:-}" ]; then
    cargo build --locked --release --package thalweg-broker --bin thalweg
fi
thalweg=${THALWEG_BIN:-${CARGO_TARGET_DIR:-target}/release/thalweg}
duration=${DURATION:-120}
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; wait; rm -rf "$work"' EXIT

free_address() { python3 -c 'import socket; print("%s:%d" % socket.create_server(("127.0.0.1", 0)).getsockname())'; }
core=$(free_address)
edge=$(free_address)

# start NAME ADDRESS [OPTION...] sets pid.
start() {
    "$thalweg" start --data "$work/$1" --override "listeners=PLAINTEXT://$2" --override thalweg.metrics.listener=0 "${@:3}" >"$work/$1.log" 2>&1 &
    pid=$!
    until grep -qs 'ready in' "$work/$1.log"; do
        kill -0 "$pid" || { cat "$work/$1.log"; exit 1; }
        sleep 0.1
    done
}

start core "$core"
core_pid=$pid
start edge "$edge" --override thalweg.edge.name=edge --override "thalweg.edge.core=$core"
edge_pid=$pid

# Ten times a second, 100 records of 1,000 bytes.
python3 - "$duration" <<'PYTHON' | kcat -b "$edge" -P -t load -X enable.idempotence=true &
import os, sys, time
begun = time.monotonic()
for step in range(int(sys.argv[1]) * 10):
    print("\n".join(os.urandom(500).hex() for _ in range(100)), flush=True)
    time.sleep(max(0, begun + (step + 1) / 10 - time.monotonic()))
PYTHON
producer=$!
sleep $((duration / 2))
kill -9 "$core_pid"
wait "$core_pid" 2>/dev/null || true
sleep $((duration / 4))
rm "$work/core.log"
start core "$core"
wait "$producer"

produced=$SECONDS
until [ "$(kcat -b "$core" -Q -t edge.load:0:-1)" = "edge.load [0] offset $((duration * 1000))" ]; do
    [ $((SECONDS - produced)) -lt 30 ] || { "$thalweg" edge status -b "$edge"; exit 1; }
    sleep 0.2
done
megabytes() { awk -v field="$1:" '$1 == field { print int($2 * 1024 / 1000000) }' "/proc/$edge_pid/status"; }
peak=$(megabytes VmHWM)
echo "forwarded $duration MB, the last record $((SECONDS - produced)) s after it was produced"
echo "peak resident memory of the edge: $peak MB, of which $(megabytes RssFile) MB are mapped from files"
[ "$peak" -lt 64 ]
