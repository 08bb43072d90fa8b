#!/usr/bin/env bash
# Moves three Apache Kafka brokers with TLS, SASL and ACLs to three Thalweg nodes, under load and while nodes on both sides are killed.
# Offsets and records must be equal, a group must resume at its offsets, and an exactly-once Streams application must end with the
# result of an undisturbed run, here and after the way back. Everything listens on loopback, on 12 ports from THALWEG_LINK_PORT.
#   scripts/test-link.sh    builds the broker unless THALWEG_BIN is set, and resolves Kafka unless KAFKA_JARS is
set -euo pipefail
cd "$(dirname "$0")/.."
checkout="$PWD"
port="${THALWEG_LINK_PORT:-24100}"

scripts/setup.sh link
work="$(mktemp -d)"
finish() {
    [ $? -eq 0 ] || tail -n 20 "$work"/*.log >&2 || true
    jobs -pr | xargs -r kill -9 || true
    wait 2>/dev/null
    rm -rf "$work"
}
trap finish EXIT

[ -n "${THALWEG_BIN:-}" ] || cargo build --workspace --bin thalweg
thalweg="$(realpath "${THALWEG_BIN:-${CARGO_TARGET_DIR:-target}/debug/thalweg}")"
jars="${KAFKA_JARS:-$(cargo xtask kafka jars)}"
mvn --quiet --batch-mode --file compat-tests/applications/kafka-streams/pom.xml dependency:build-classpath -Dmdep.outputFile="$work/class-path"
cd "$work"
javac -cp "$(cat class-path)" -d classes "$checkout/compat-tests/link/Migration.java"

keytool -genkeypair -keyalg EC -alias kafka -dname CN=kafka -ext san=ip:127.0.0.1 -keystore kafka.p12 -storepass secret 2>keytool.log
keytool -exportcert -alias kafka -keystore kafka.p12 -storepass secret 2>>keytool.log |
    keytool -importcert -noprompt -storetype JKS -keystore trust.jks -storepass secret 2>>keytool.log
servers() { echo "127.0.0.1:$((port + $1)),127.0.0.1:$((port + $1 + 1)),127.0.0.1:$((port + $1 + 2))"; }
voters() { echo "0@127.0.0.1:$((port + $1)),1@127.0.0.1:$((port + $1 + 1)),2@127.0.0.1:$((port + $1 + 2))"; }
login() { echo "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"$1\" password=\"$1-secret\""; }
for user in admin link; do
    printf '%s\n' "bootstrap.servers=$(servers 0)" security.protocol=SASL_SSL sasl.mechanism=PLAIN "sasl.jaas.config=$(login "$user");" \
        ssl.truststore.location=trust.jks ssl.truststore.password=secret >"$user.properties"
done
echo "bootstrap.servers=$(servers 6)" >thalweg.properties

common() {
    printf '%s\n' "node.id=$1" process.roles=broker,controller controller.listener.names=CONTROLLER min.insync.replicas=2 \
        authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer 'super.users=User:admin;User:ANONYMOUS' \
        default.replication.factor=3 offsets.topic.num.partitions=3 transaction.state.log.num.partitions=3 group.initial.rebalance.delay.ms=0
}
jvm=(java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1)
declare -A pids
start_kafka() {
    { common "$1" && cat; } >"kafka-$1.properties" <<END
log.dirs=kafka-$1
listeners=SASL_SSL://127.0.0.1:$((port + $1)),CONTROLLER://127.0.0.1:$((port + $1 + 3))
listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT
controller.quorum.voters=$(voters 3)
inter.broker.listener.name=SASL_SSL
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
listener.name.sasl_ssl.plain.sasl.jaas.config=$(login admin) user_admin="admin-secret" user_link="link-secret";
ssl.keystore.location=kafka.p12
ssl.keystore.password=secret
ssl.truststore.location=trust.jks
ssl.truststore.password=secret
log.cleaner.backoff.ms=1000
log.cleaner.dedupe.buffer.size=16777216
END
    [ -d "kafka-$1" ] || "${jvm[@]}" -cp "$jars/*" kafka.tools.StorageTool format -t bGluay1jYW1wYWlnbi1pZA -c "kafka-$1.properties" >>"kafka-$1.log" 2>&1
    "${jvm[@]}" -cp "$jars/*" kafka.Kafka "kafka-$1.properties" >>"kafka-$1.log" 2>&1 &
    pids[kafka-$1]=$!
}
start_thalweg() {
    { common "$1" && cat; } >"thalweg-$1.properties" <<END
log.dirs=thalweg-$1
listeners=PLAINTEXT://127.0.0.1:$((port + $1 + 6)),CONTROLLER://127.0.0.1:$((port + $1 + 9))
controller.quorum.voters=$(voters 9)
END
    THALWEG_METRICS=127.0.0.1:0 "$thalweg" start -f "thalweg-$1.properties" >>"thalweg-$1.log" 2>&1 &
    pids[thalweg-$1]=$!
}
there() { "$thalweg" "$@" --command-config admin.properties --timeout 3m; }
here() { "$thalweg" "$@" --command-config thalweg.properties --timeout 3m; }
await() {
    local deadline=$((SECONDS + 400))
    until "$@" >>await.log 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || { echo "Timed out waiting for: $*" >&2; exit 1; }
        sleep 1
    done
}
client=("${jvm[@]}" -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -cp "classes:$(cat class-path)" Migration)
run() { timeout 600 "${client[@]}" "$@" 2>>clients.log; }
# A program that runs until `stop`.
background() {
    rm -f "$1.stop"
    "${client[@]}" "$@" >"$1.log" 2>>clients.log &
    pids[$1]=$!
}
stop() { touch "$1.stop" && wait "${pids[$1]}"; }
has_lines() { [ "$(wc -l <"$1")" -ge "$2" ]; }
await_load() { await has_lines load.log $(($(wc -l <load.log) + 20)); }

for node in 0 1 2; do start_kafka "$node" && start_thalweg "$node"; done
await there cluster health --wait
await here cluster health --wait
await there topic create events ledger totals --partitions 3 --replicas 3 --if-not-exists
there topic create state --partitions 2 --replicas 3 -c cleanup.policy=compact -c segment.ms=2000 -c min.cleanable.dirty.ratio=0.01
there acl allow link read describe-configs --topic '*'
there acl allow link describe --group '*'
there acl allow link describe describe-configs --cluster
there quota set --user someone producer_byte_rate=4242

background load admin.properties
background streams admin.properties
await_load
await has_lines streams.log 1
there topic delete-records ledger --partition 0 --before-offset 3 --yes
here link plan --source-config link.properties
here link create kafka --source-config link.properties --store-credentials
for node in 0 1 2; do
    for side in kafka thalweg; do
        kill -9 "${pids[$side-$node]}"
        wait "${pids[$side-$node]}" 2>/dev/null || true
        await_load
        "start_$side" "$node"
    done
    await there cluster health --wait
    await here cluster health --wait
    echo "killed and restarted node $node on both sides"
done
if here link promote kafka 2>refusal.log; then echo "A cutover under load was not refused." >&2 && exit 1; fi
grep -q 'still being written' refusal.log
here link status kafka

# Both consumers are left with records to process.
stop streams
run read admin.properties >positions
await_load
stop load
events="$(tail -n 1 load.log)"
for topic in events ledger totals; do run digest admin.properties "$topic"; done >digest-kafka
await here link verify kafka --source-config link.properties
await here link promote kafka --topic state --wait
is_quiet() { ! there group list | grep -Ei 'stable|rebalance'; }
await is_quiet
begun="$(date +%s%3N)"
here link promote kafka
echo "the promotion took $(($(date +%s%3N) - begun)) ms"
here link verify kafka --source-config link.properties
for topic in events ledger totals; do run digest thalweg.properties "$topic"; done >digest-thalweg
diff digest-kafka digest-thalweg
here acl list | grep -q User:link
here quota list | grep -q 4242
run resume thalweg.properties | diff positions -

background streams thalweg.properties
run more thalweg.properties "$events" $((events + 500))
run check thalweg.properties $((events + 500))
stop streams
await here link rollback kafka --source-config admin.properties
background streams admin.properties
run more admin.properties $((events + 500)) $((events + 1000))
run check admin.properties $((events + 1000))
stop streams
echo "$((events + 1000)) events were counted exactly once, across the cutover and the way back"
