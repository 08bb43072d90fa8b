#!/usr/bin/env bash
# Runs the edge builds for ARM under qemu-user. One data directory passes between them and the x86 broker, after clean stops and
# after kills. Each broker serves kcat, runs SmartModules, and must find what all earlier ones stored.
#   scripts/test-arm.sh [arm64] [armv7]    both by default; builds the brokers unless THALWEG_BIN, THALWEG_ARM64_BIN or THALWEG_ARMV7_BIN is set
set -euo pipefail
cd "$(dirname "$0")/.."
modules="$PWD/smartmodule-host/tests/modules"
address="127.0.0.1:${THALWEG_ARM_PORT:-26100}"
[ $# -gt 0 ] || set -- arm64 armv7

# A broker compiles SmartModules in a child process, so the kernel must know how to start ARM programs. Since Linux 6.7, a user
# namespace can have its own handlers.
handlers=/proc/sys/fs/binfmt_misc
if [ -z "${THALWEG_ARM_PREPARED:-}" ]; then
    scripts/setup.sh arm-test
    [ -n "${THALWEG_BIN:-}" ] || cargo build --workspace --bin thalweg
    export THALWEG_ARM_PREPARED=1 THALWEG_BIN="${THALWEG_BIN:-${CARGO_TARGET_DIR:-target}/debug/thalweg}"
    for architecture in "$@"; do
        variable="THALWEG_${architecture^^}_BIN"
        binary="${!variable:-$(cargo xtask dist --edge --target "$architecture" | tail -n 1)}"
        export "$variable=$binary"
    done
    if [ ! -e "$handlers/qemu-arm" ]; then
        unshare -Urm mount -t binfmt_misc none "$handlers" || { echo "Please install qemu-user-binfmt." >&2 && exit 1; }
        exec unshare -Urm scripts/test-arm.sh "$@"
    fi
else
    mount -t binfmt_misc none "$handlers"
    # The field e_machine of the ELF header.
    printf %s ":qemu-aarch64:M:18:\\xb7\\x00::$(command -v qemu-aarch64):" >"$handlers/register"
    printf %s ":qemu-arm:M:18:\\x28\\x00::$(command -v qemu-arm):" >"$handlers/register"
fi
export QEMU_LD_PREFIX=/usr/arm-linux-gnueabihf THALWEG_BOOTSTRAP="$address"
declare -A binaries=([x86]="$(realpath "$THALWEG_BIN")")
for architecture in "$@"; do
    variable="THALWEG_${architecture^^}_BIN"
    binaries[$architecture]="$(realpath "${!variable}")"
    "qemu-$(sed 's/arm64/aarch64/; s/armv7/arm/' <<<"$architecture")" "${binaries[$architecture]}" --version
done
work="$(mktemp -d)"
cd "$work"
trap '[ $? -eq 0 ] || tail -n 20 broker.log >&2; jobs -pr | xargs -r kill -9; wait 2>/dev/null; rm -rf "$work"' EXIT

kafka() { timeout 120 kcat -b "$address" "$@"; }
thalweg() { "$binary" "$@" --timeout 2m; }
start() {
    binary="${binaries[$1]}"
    (
        # Like a small board, which has no room for the pool of instances. QEMU 7 would also keep a table of the pool's 16 TiB.
        ulimit -v $((8 << 20))
        exec "$binary" start --data data --override "listeners=PLAINTEXT://$address" --override thalweg.metrics.listener= \
            --override group.initial.rebalance.delay.ms=0 >broker.log 2>&1
    ) &
    broker=$!
    thalweg cluster health --wait >/dev/null
}
stop() { kill "-$1" "$broker" && { wait "$broker" 2>/dev/null || [ "$1" = KILL ]; }; }

written=0
write() {
    seq $((written + 1)) $((written + 1000)) | kafka -P -t numbers "$@"
    written=$((written + 1000))
}
# serve ARCHITECTURE SIGNAL
serve() {
    start "$1"
    local before=$written
    for codec in none gzip snappy lz4 zstd; do write -z "$codec" -X enable.idempotence=true; done
    write -X transactional.id=writer 2>>kcat.log
    kafka -C -t numbers -eq -X check.crcs=true | cmp - <(seq "$written")
    kafka -G readers -X auto.offset.reset=earliest -eq numbers | cmp - <(seq $((before + 1)) "$written")
    kafka -C -t doubled -eq | cmp - <(seq 2 2 $((2 * written)))

    # Both the aggregate and the window of dedup continue from stored state.
    turn=$((turn + 1))
    seq -f %g:1 "$turn" | kafka -P -t counted -K :
    kafka -C -t counted -eq | cmp - <(seq "$turn")
    for fault in spin grow panic; do
        if echo "$fault" | kafka -P -t filtered 2>refusal; then echo "A module's fault was not refused: $fault" >&2 && exit 1; fi
        grep -q 'validate record' refusal
    done
    printf '%s\n' US "EU $turn" | kafka -P -t filtered
    kafka -C -t filtered -eq | cmp - <(seq -f 'EU %g' "$turn")
    stop "$2"
    echo "$1 served $written records and ran SmartModules; stopped with SIG$2"
}

start x86
for module in filter filter-map aggregate; do thalweg smartmodule create "test-$module" --wasm-file "$modules/$module.wasm.gz"; done
thalweg topic create numbers
thalweg topic create doubled -c view.source=numbers -c view.transforms=test-filter-map
thalweg topic create counted -c 'produce.transforms=dedup(count: 100) | test-aggregate'
thalweg topic create filtered -c produce.transforms=test-filter
stop TERM
turn=0
serve x86 TERM
for architecture in "$@"; do
    for signal in KILL TERM; do
        serve "$architecture" "$signal"
        serve x86 "$signal"
    done
done
