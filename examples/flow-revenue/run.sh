#!/usr/bin/env bash
# Runs job.sql twice against a temporary broker on $PORT, and prints the topic that it wrote.
# It builds both programs unless THALWEG_BIN and THALWEG_FLOW_BIN name them.
set -euo pipefail
cd "$(dirname "$0")/../.."
if [ -z "${THALWEG_BIN:-}" ] || [ -z "${THALWEG_FLOW_BIN:-}" ]; then
    target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
    scripts/flow.sh cargo build --locked --profile worker --bin thalweg-flow --target-dir "$target"
    cargo build --locked --workspace --bin thalweg --target-dir "$target"
    THALWEG_BIN=$target/debug/thalweg
    THALWEG_FLOW_BIN=$target/worker/thalweg-flow
fi

export THALWEG_BOOTSTRAP=127.0.0.1:${PORT:-19092}
scratch=$(mktemp -d)
"$THALWEG_BIN" start --data "$scratch/data" --override "listeners=PLAINTEXT://$THALWEG_BOOTSTRAP" \
    --override thalweg.metrics.listener= >"$scratch/log" 2>&1 &
broker=$!
trap 'kill "$broker" 2>/dev/null && wait "$broker"; rm -rf "$scratch"' EXIT
until grep -q 'Kafka Server started' "$scratch/log"; do
    kill -0 "$broker" 2>/dev/null || { cat "$scratch/log" >&2; exit 1; }
    sleep 0.1
done
sed "s/localhost:9092/$THALWEG_BOOTSTRAP/" examples/flow-revenue/job.sql >"$scratch/job.sql"

"$THALWEG_BIN" produce orders >&2 <<'ORDERS'
{"product": "tea", "quantity": 2, "price": 3.25}
{"product": "cake", "quantity": 1, "price": 4.75}
ORDERS
"$THALWEG_FLOW_BIN" run "$scratch/job.sql" --state-dir "$scratch/first"

# The second run starts from an empty directory and resumes where the first one committed.
echo '{"product": "tea", "quantity": 1, "price": 3.25}' | "$THALWEG_BIN" produce orders >&2
"$THALWEG_FLOW_BIN" run "$scratch/job.sql" --state-dir "$scratch/second"
"$THALWEG_BIN" consume revenue --from-beginning
