#!/usr/bin/env bash
# Runs the `sh migration` blocks of docs/from-kafka.md with Apache Kafka and Flink, and does what the text between them asks for.
# Two exactly-once jobs must process each order once, across the cutover and the rollback. Kafka has changed settings, a consumer
# is tried on the mirror, a producer stops late, and a topic is created before the rollback. Each is put right as the messages say.
# It uses 10 loopback ports from THALWEG_MIGRATION_PORT.
#   scripts/test-migration.sh    builds the programs unless THALWEG_BIN and THALWEG_FLOW_BIN are set, and resolves Kafka unless KAFKA_JARS is
set -euo pipefail
cd "$(dirname "$0")/.."
checkout="$PWD"
port="${THALWEG_MIGRATION_PORT:-27100}"
kafka="127.0.0.1:$port" thalweg="127.0.0.1:$((port + 2))" registry="127.0.0.1:$((port + 3))" flink_port=$((port + 4)) proxy_port=$((port + 5))

scripts/setup.sh migration
[ -n "${THALWEG_BIN:-}" ] || cargo build --workspace --bin thalweg
[ -n "${THALWEG_FLOW_BIN:-}" ] || scripts/flow.sh cargo build --locked --workspace --bin thalweg-flow
jars="${KAFKA_JARS:-$(cargo xtask kafka jars)}"
work="$(mktemp -d)"
trap '[ $? -eq 0 ] || tail -n 20 "$work"/*.log >&2; jobs -pr | xargs -r kill -9; wait 2>/dev/null; rm -rf "$work"' EXIT
mkdir "$work/bin"
ln -s "$(realpath "${THALWEG_BIN:-${CARGO_TARGET_DIR:-target}/debug/thalweg}")" "$work/bin/thalweg"
ln -s "$(realpath "${THALWEG_FLOW_BIN:-${CARGO_TARGET_DIR:-target}/debug/thalweg-flow}")" "$work/bin/thalweg-flow"
mvn --quiet --batch-mode --file flow/flink/pom.xml dependency:build-classpath -Dmdep.outputFile="$work/class-path"
cd "$work"
export PATH="$work/bin:$PATH" FLINK_CONF_DIR="$work" THALWEG_FLOW_POSTGRES=off THALWEG_FLOW_ARROW=off
javac -cp "$(cat class-path)" -d classes "$checkout"/compat-tests/migration/*.java
jar --create --file sql-runner.jar --main-class SqlJob -C classes SqlJob.class

sed "s/kafka-1:9092/$kafka/g; s/thalweg-1:9092/$thalweg/g; s/thalweg-1:9644/$registry/g; s/19092/$proxy_port/g" "$checkout/docs/from-kafka.md" |
    awk '/^```/ { inside = ($0 == "```sh migration"); blocks += inside; next } inside { print > ("block-" blocks) }'
block=0
# next_block TEXT: moves on to the guide's next block, which must contain the text.
next_block() {
    block=$((block + 1))
    grep -qF "$1" "block-$block" || { echo "Block $block of the guide lacks: $1" >&2 && exit 1; }
    sed 's/^/$ /' "block-$block"
}
guide() {
    next_block "$1"
    # shellcheck source=/dev/null
    source "block-$block" >output 2>notices.log
    cat output notices.log
}
# refused TEXT: the current block must fail for this reason, and must not advise --force.
refused() {
    if bash -e "block-$block" 2>notices.log; then echo "Block $block of the guide was not refused." >&2 && exit 1; fi
    cat notices.log
    grep -qF "$1" notices.log && ! grep -qF -e --force notices.log
}
# For a command that runs until `interrupt`.
guide_in_background() {
    next_block "$1"
    bash -c "exec $(cat "block-$block")" >background.log 2>&1 &
    running=$!
}
interrupt() { kill "$running" && wait "$running"; }
await() {
    local deadline=$((SECONDS + 240))
    until "$@" >await.log 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || { echo "Timed out waiting for: $*" >&2 && exit 1; }
        sleep 1
    done
}

jvm=(java -Xmx768m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 --add-opens=java.base/java.{lang,util}=ALL-UNNAMED)
flink() { timeout 300 "${jvm[@]}" -cp "$(cat class-path)" org.apache.flink.client.cli.CliFrontend "$@"; }
submitted() { sed -n 's/.*submitted with JobID //p'; }
printf '%s\n' "rest.port: $flink_port" "rest.bind-port: $flink_port" {rest.address,rest.bind-address,jobmanager.rpc.address}": 127.0.0.1" \
    {jobmanager,taskmanager}".bind-host: 127.0.0.1" "execution.checkpointing.interval: 1 s" "restart-strategy.type: none" >config.yaml
"${jvm[@]}" -cp "classes:$(cat class-path)" SessionCluster >flink.log 2>&1 &

printf '%s\n' node.id=1 process.roles=broker,controller log.dirs=kafka controller.listener.names=CONTROLLER \
    "controller.quorum.voters=1@127.0.0.1:$((port + 1))" "listeners=PLAINTEXT://$kafka,CONTROLLER://127.0.0.1:$((port + 1))" \
    {offsets.topic,transaction.state.log}.{num.partitions,replication.factor}=1 transaction.state.log.min.isr=1 \
    group.initial.rebalance.delay.ms=0 log.cleaner.dedupe.buffer.size=16777216 \
    log.retention.hours=-1 num.partitions=6 offsets.retention.minutes=86400 transaction.max.timeout.ms=3600000 >server.properties
"${jvm[@]}" -cp "$jars/*" kafka.tools.StorageTool format -t bWlncmF0aW9uLWd1aWRlMQ -c server.properties >kafka.log 2>&1
"${jvm[@]}" -cp "$jars/*" kafka.Kafka server.properties >>kafka.log 2>&1 &
printf '%s\n' "listeners=PLAINTEXT://$thalweg" "thalweg.metrics.listener=$registry" >node.properties
start_thalweg() {
    thalweg start -f node.properties --data thalweg >>thalweg.log 2>&1 &
    node=$!
    await thalweg cluster health --wait -b "$thalweg"
}
echo "bootstrap.servers=$kafka" >kafka.properties

# job NAME COLUMNS QUERY
job() {
    local options="'connector' = 'kafka', 'format' = 'csv', 'properties.bootstrap.servers' = '$kafka'"
    cat >"$1.sql" <<END
CREATE TABLE orders (amount INT, arrived AS PROCTIME()) WITH ($options, 'topic' = 'orders', 'properties.group.id' = '$1',
    'scan.startup.mode' = 'group-offsets', 'properties.auto.offset.reset' = 'earliest');
CREATE TABLE results ($2) WITH ($options, 'topic' = '$1', 'sink.delivery-guarantee' = 'exactly-once',
    'sink.transactional-id-prefix' = '$1');
INSERT INTO results $3;
END
}
job totals 'total BIGINT' 'SELECT COUNT(*) OVER (ORDER BY arrived) FROM orders'
job large 'amount INT' 'SELECT amount FROM orders WHERE amount > 50'

orders=0
order() {
    seq -f '%g:' $((orders + 1)) $((orders + 100)) | sed 's/\(.*\):/&\1/' | timeout 60 kcat -b "$1" -P -t orders -K :
    orders=$((orders + 100))
}
holds() { thalweg consume "$2" -b "$1" --from-beginning --committed | sort -n | diff - <(seq "$3" "$orders"); }
# An application in the group `shipping` gets the last 100 orders, and both jobs have processed every order once.
check() {
    timeout 60 kcat -b "$1" -G shipping -X auto.offset.reset=earliest -eq orders | sort -n | diff - <(seq $((orders - 99)) "$orders")
    await holds "$1" totals 1
    await holds "$1" large 51
}
has_no_lag() { thalweg group lag totals large -b "$1" -o json >lag && grep -q '"lag"' lag && ! grep -E '"lag": *[^0 ]' lag; }

await thalweg cluster health --wait -b "$kafka"
start_thalweg
thalweg -b "$kafka" topic create orders totals large payments --partitions 2
thalweg -b "$kafka" topic create _schemas --partitions 1 -c cleanup.policy=compact
kcat -b "$kafka" -P -t _schemas -K '|' <<'END'
{"keytype":"SCHEMA","subject":"payments-value","version":1,"magic":1}|{"subject":"payments-value","version":1,"id":41,"schema":"\"string\"","deleted":false}
END
printf '\0\0\0\0\051\010paid' | kcat -b "$kafka" -P -t payments
thalweg -b "$kafka" topic create invoices --partitions 2
invoices=0
invoice() {
    seq $((invoices + 1)) $((invoices + $2)) | timeout 60 kcat -b "$1" -P -t invoices
    invoices=$((invoices + $2))
}
bill() { timeout 60 kcat -b "$1" -G billing -X auto.offset.reset=earliest -eq invoices; }
# The application in the group `billing` has seen every invoice once.
check_billing() { bill "$1" >>billed && sort -n billed | diff - <(seq "$invoices"); }
invoice "$kafka" 500
check_billing "$kafka"
invoice "$kafka" 2500
await curl --fail "http://127.0.0.1:$flink_port/overview"
TOTALS_JOB="$(flink run --detached sql-runner.jar totals.sql | submitted)"
LARGE_JOB="$(flink run --detached sql-runner.jar large.sql | submitted)"
export TOTALS_JOB LARGE_JOB

guide 'compat assess'
grep -q orders assessment.html
guide_in_background 'compat record'
await grep -q "$proxy_port" background.log
order "127.0.0.1:$proxy_port"
interrupt
guide 'compat replay'
check "$kafka"

await has_no_lag "$kafka"
guide 'link plan'
grep -qP '^group\ttotals\tworks' output
grep = notices.log >>node.properties
kill "$node" && wait "$node"
start_thalweg
thalweg link plan --source-config kafka.properties >output
if grep ^setting output; then exit 1; fi
guide 'link create'
order "$kafka"
check "$kafka"
await thalweg link verify old --source-config kafka.properties
guide 'link verify'
grep -q payments-value output
# This trial has the application's group.
[ "$(bill "$thalweg" | wc -l)" -ge 2500 ]

order "$kafka"
check "$kafka"
await has_no_lag "$kafka"
guide 'group lag'
[ "$(grep -c 'orders:0$' output)" -eq 2 ]
guide 'flink stop'
(
    until [ -e stop ]; do invoice "$kafka" 1 && sleep 0.05; done
    echo "$invoices" >last-invoice
) &
late=$!
next_block 'link promote'
refused 'stop its producers'
touch stop && wait "$late"
invoices="$(cat last-invoice)"
refused 'choose --source-offsets for a group that was only tried here'
sed -i "/link promote/s/$/ $(grep -o -e "--source-offsets '[^']*'" notices.log)/" "block-$block"
bash -e "block-$block"
check_billing "$thalweg"
invoice "$thalweg" 100
seq 10 | thalweg produce returns
kcat -b "$thalweg" -L -t returns | grep 'with 6 partitions'
thalweg topic describe returns --all-configs | grep -P '^retention.ms\t-1'
[ "$(thalweg consume payments --from-beginning --decode --registry "http://$registry")" = '"paid"' ]
echo '"long"' >refund.avsc
thalweg schema register refunds-value refund.avsc --registry "http://$registry" | grep -w 42

order "$thalweg"
guide 'flink run'
TOTALS_JOB="$(submitted <output)"
guide_in_background 'thalweg-flow run'
check "$thalweg"

await has_no_lag "$thalweg"
interrupt
guide 'link rollback'
grep -q "topic 'returns' stays behind with 10 offsets" notices.log
thalweg consume returns --from-beginning --committed -o json | thalweg produce returns --json -b "$kafka"
thalweg consume returns -b "$kafka" --from-beginning | sort -n | diff - <(seq 10)
check_billing "$kafka"
order "$kafka"
check "$kafka"
thalweg consume _schemas -b "$kafka" --from-beginning | grep -F '"id":42'
guide 'link delete'
[ ! -e "block-$((block + 1))" ] || { echo "The guide has a block that was not run." >&2 && exit 1; }
echo "$orders orders and $invoices invoices were processed exactly once, across the cutover and the rollback."
