# shellcheck shell=bash
# Sourced by the examples of thalweg-flow and by scripts/demo.sh. Starts a temporary broker, and changes to the checkout's root.
# The broker listens on $PORT, and its console on $CONSOLE_PORT if that is set. If a port is busy, it takes later ones.
# It uses the programs that THALWEG_BIN and THALWEG_FLOW_BIN name, else those on PATH, and else builds both. Background processes end with the script.
set -euo pipefail
# Before 4.4, as on macOS, Bash takes an empty array for an unset variable.
((BASH_VERSINFO[0] * 100 + BASH_VERSINFO[1] >= 404)) || set +u
CDPATH='' cd "$(dirname "${BASH_SOURCE[0]}")/.."
THALWEG_BIN=${THALWEG_BIN:-$(type -P thalweg || true)}
THALWEG_FLOW_BIN=${THALWEG_FLOW_BIN:-$(type -P thalweg-flow || true)}
if [ -z "$THALWEG_BIN" ] || [ -z "$THALWEG_FLOW_BIN" ]; then
    target=${CARGO_TARGET_DIR:-target}
    [[ "$target" = /* ]] || target=$PWD/$target
    scripts/flow.sh cargo build --locked --bin thalweg-flow --target-dir "$target"
    cargo build --locked --workspace --bin thalweg --target-dir "$target"
    THALWEG_BIN=$target/debug/thalweg
    THALWEG_FLOW_BIN=$target/debug/thalweg-flow
fi

scratch=$(mktemp -d)
started=()
stop_all() {
    # A second Ctrl-C must not leave the directory behind.
    trap '' INT
    # In reverse order, so that jobs commit before their servers stop.
    for ((index = ${#started[@]} - 1; index >= 0; index--)); do
        if kill "${started[index]}" 2>/dev/null; then
            wait "${started[index]}" || true
        fi
    done
    rm -rf "$scratch"
}
trap stop_all EXIT

# start NAME COMMAND…: runs it in the background, with its output in $scratch/NAME.log.
start() {
    : >"$scratch/$1.log"
    "${@:2}" >>"$scratch/$1.log" 2>&1 &
    started+=($!)
}

# await COMMAND…: repeats it until it succeeds. Fails with the logs if a background process ends, or after five minutes.
await() {
    local deadline=$((SECONDS + 300))
    until "$@" >/dev/null 2>&1; do
        for process in "${started[@]}"; do
            if ! kill -0 "$process" 2>/dev/null || [ "$SECONDS" -gt "$deadline" ]; then
                tail -n 20 "$scratch"/*.log >&2
                exit 1
            fi
        done
        sleep 0.1
    done
}

# Settings that are meant for another broker must not reach this one.
unset "${!KAFKA_@}"

has_started() { grep -q 'Kafka Server started' "$scratch/broker.log"; }

# Binding is the only reliable test of a port, so the broker itself tries each.
start_broker() {
    local port=${PORT:-19092} deadline=$((SECONDS + 300)) attempt
    for ((attempt = 0; attempt < 50; attempt++)); do
        export THALWEG_BOOTSTRAP=127.0.0.1:$((port + attempt))
        start broker "$THALWEG_BIN" start --data "$scratch/data" --override "listeners=PLAINTEXT://$THALWEG_BOOTSTRAP" \
            --override "thalweg.metrics.listener=${CONSOLE_PORT:+127.0.0.1:$CONSOLE_PORT}"
        while ! has_started && kill -0 "${started[0]}" 2>/dev/null && [ "$SECONDS" -le "$deadline" ]; do
            sleep 0.1
        done
        ! has_started || return 0
        if [ "$SECONDS" -gt "$deadline" ] || ! grep -q 'cannot listen on' "$scratch/broker.log"; then
            break
        fi
        started=()
        rm -rf "$scratch/data"
        [ -z "${CONSOLE_PORT:-}" ] || CONSOLE_PORT=$((CONSOLE_PORT + 1))
    done
    echo "The broker did not start:" >&2
    tail -n 20 "$scratch/broker.log" >&2
    exit 1
}
start_broker
