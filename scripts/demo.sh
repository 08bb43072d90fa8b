#!/usr/bin/env bash
# Builds Thalweg without optimization, and runs a Flink SQL job on sample data.
#   demo.sh [--serve] [--installed]
#   --serve        runs `thalweg dev --demo` until Ctrl-C or SIGTERM, which is the default on a terminal. The broker and its
#                  console start first. The worker is built while they run, and then gets the job.
#   --installed    uses the programs on PATH instead of building them
# Without --serve and without a terminal, it runs a job on records that a Kafka client produced, checks the result and exits.
# THALWEG_BIN and THALWEG_FLOW_BIN name programs to use. PORT, CONSOLE_PORT and QUERY_PORT are the first ports that they try.
set -euo pipefail
# Before 4.4, as on macOS, Bash takes an empty array for an unset variable.
((BASH_VERSINFO[0] * 100 + BASH_VERSINFO[1] >= 404)) || set +u
top=$(CDPATH='' cd "$(dirname "$0")/.." && pwd)

fail() {
    echo "error: $*" >&2
    exit 1
}

is_serving=false
[[ ! -t 0 || ! -t 1 ]] || is_serving=true
for option in "$@"; do
    case "$option" in
        '') ;;
        --serve) is_serving=true ;;
        --installed)
            THALWEG_BIN=${THALWEG_BIN:-thalweg}
            THALWEG_FLOW_BIN=${THALWEG_FLOW_BIN:-thalweg-flow}
            ;;
        -h | --help)
            sed -n '2,/^set /s/^# //p' "$0"
            exit
            ;;
        *)
            echo "usage: $0 [--serve] [--installed]" >&2
            exit 2
            ;;
    esac
done
# An unpacked release archive has the programs in place of the source.
if [ ! -e "$top/Cargo.toml" ]; then
    THALWEG_BIN=${THALWEG_BIN:-$top/thalweg}
    THALWEG_FLOW_BIN=${THALWEG_FLOW_BIN:-$top/thalweg-flow}
fi

# The absolute path of a program, given its path or its name on PATH.
locate() {
    local path
    path=$(type -P -- "$1") || fail "cannot find the program $1; scripts/install.sh installs it"
    [[ "$path" = /* ]] || path=$PWD/$path
    echo "$path"
}

[ -z "${THALWEG_BIN:-}" ] || THALWEG_BIN=$(locate "$THALWEG_BIN")
[ -z "${THALWEG_FLOW_BIN:-}" ] || THALWEG_FLOW_BIN=$(locate "$THALWEG_FLOW_BIN")
caller_directory=$PWD
cd "$top"
target=${CARGO_TARGET_DIR:-target}
[[ "$target" = /* ]] || target=$PWD/$target

step() { printf '\n==> %s\n' "$1"; }

# The script is sourced so that its traps get the signals that are sent to this process.
build() {
    # shellcheck source=scripts/demo-build.sh
    source scripts/demo-build.sh "$1"
}

echo "This runs a Flink SQL job against a local Thalweg broker."
"$is_serving" || scripts/setup.sh kcat

deferred_build=()
[ -n "${THALWEG_BIN:-}" ] || build thalweg
if [ -z "${THALWEG_FLOW_BIN:-}" ]; then
    # A broker from elsewhere may be of a release that lacks the option.
    if "$is_serving" && [ -z "${THALWEG_BIN:-}" ]; then
        deferred_build=(--build-worker "$top/scripts/demo-build.sh")
    else
        build thalweg-flow
    fi
fi
THALWEG_BIN=${THALWEG_BIN:-$target/debug/thalweg}
THALWEG_FLOW_BIN=${THALWEG_FLOW_BIN:-$target/debug/thalweg-flow}

# The range of 50 ports from this one.
ports_from() { echo "$1-$(($1 + 49 < 65535 ? $1 + 49 : 65535))"; }

if "$is_serving"; then
    step "Running thalweg dev --demo"
    [ "$(type -P thalweg)" -ef "$THALWEG_BIN" ] || echo "To use the programs in another terminal: export PATH=\"${THALWEG_BIN%/*}:\$PATH\""
    cd "$caller_directory"
    exec "$THALWEG_BIN" dev --demo --worker "$THALWEG_FLOW_BIN" "${deferred_build[@]}" --port "$(ports_from "${PORT:-9092}")" \
        --http-port "$(ports_from "${CONSOLE_PORT:-9644}")" --postgres-port "$(ports_from "${QUERY_PORT:-9650}")"
fi

step "Starting a broker"
CONSOLE_PORT=${CONSOLE_PORT:-19644}
# shellcheck source=examples/flow-setup.sh
source examples/flow-setup.sh
echo "$("$THALWEG_BIN" --version) listens on $THALWEG_BOOTSTRAP."

time_limit=()
! command -v timeout >/dev/null || time_limit=(timeout 60)
client() { "${time_limit[@]}" kcat -q -F /dev/null -b "$THALWEG_BOOTSTRAP" "$@"; }

step "Producing to the topic 'orders' with kcat, a Kafka client"
orders='{"product": "tea", "quantity": 2, "price": 3.25}
{"product": "cake", "quantity": 1, "price": 4.75}
{"product": "coffee", "quantity": 3, "price": 2.80}
{"product": "tea", "quantity": 1, "price": 3.25}'
echo "$orders"
client -P -t orders <<<"$orders"

step "Running examples/flow-revenue/job.sql"
grep '^INSERT' examples/flow-revenue/job.sql
sed "s/localhost:9092/$THALWEG_BOOTSTRAP/" examples/flow-revenue/job.sql >"$scratch/revenue.sql"
THALWEG_FLOW_POSTGRES=127.0.0.1:0 THALWEG_FLOW_ARROW=127.0.0.1:0 \
    start job "$THALWEG_FLOW_BIN" run "$scratch/revenue.sql" --state-dir "$scratch/state"
if ! wait $!; then
    cat "$scratch/job.log" >&2
    fail "the job failed"
fi
unset "started[$((${#started[@]} - 1))]"

# In an upsert topic, the last record of a key is its current row.
result=$(client -C -e -t revenue -X isolation.level=read_committed -f '%k %s\n' |
    awk '{ rows[$1] = $2 } END { for (key in rows) print rows[key] }' | sort)
expected='{"product":"cake","total":4.75}
{"product":"coffee","total":8.4}
{"product":"tea","total":9.75}'
printf "\nThe topic 'revenue', as kcat reads it:\n%s\n" "$result"
[ "$result" = "$expected" ] || fail "the result should be:"$'\n'"$expected"
echo "The result is correct."
