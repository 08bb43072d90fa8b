#!/usr/bin/env bash
# Links to Apache Kafka with OAUTHBEARER, and then truncates, re-creates and forbids topics there. Each must stop with its cause and keep its
# records, while another continues and group offsets outlive their retention. It uses 3 loopback ports from THALWEG_LINK_PORT.
#   scripts/test-link-failures.sh    builds the broker unless THALWEG_BIN is set, and resolves Kafka unless KAFKA_JARS is
set -euo pipefail
cd "$(dirname "$0")/.."
port="${THALWEG_LINK_PORT:-24100}"

scripts/setup.sh link
[ -n "${THALWEG_BIN:-}" ] || cargo build --workspace --bin thalweg
thalweg="$(realpath "${THALWEG_BIN:-${CARGO_TARGET_DIR:-target}/debug/thalweg}")"
jars="${KAFKA_JARS:-$(cargo xtask kafka jars)}"
work="$(mktemp -d)"
cd "$work"
trap '[ $? -eq 0 ] || tail -n 20 ./*.log >&2; jobs -pr | xargs -r kill -9; wait 2>/dev/null; rm -rf "$work"' EXIT

cat >kafka.properties <<END
node.id=0
process.roles=broker,controller
log.dirs=kafka
listeners=SASL_PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$((port + 1))
controller.listener.names=CONTROLLER
controller.quorum.voters=0@127.0.0.1:$((port + 1))
inter.broker.listener.name=SASL_PLAINTEXT
listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
sasl.enabled.mechanisms=OAUTHBEARER
sasl.mechanism.inter.broker.protocol=OAUTHBEARER
listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="admin";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:ANONYMOUS
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
log.cleaner.backoff.ms=200
log.cleaner.dedupe.buffer.size=16777216
END
# Without a validator, Kafka accepts unsigned tokens.
part() { printf %s "$1" | basenc --base64url -w0 | tr -d =; }
mkdir sources
for user in admin link; do
    echo "$(part '{"alg":"none"}').$(part "{\"sub\":\"$user\",\"exp\":$(($(date +%s) + 7200))}")." >"$user.token"
    printf '%s\n' "bootstrap.servers=127.0.0.1:$port" security.protocol=SASL_PLAINTEXT sasl.mechanism=OAUTHBEARER \
        "sasl.oauthbearer.token.endpoint.url=file:$PWD/$user.token" >"sources/$user.properties"
done
there() { "$thalweg" "$@" --command-config sources/admin.properties; }
here() { "$thalweg" "$@" -b "127.0.0.1:$((port + 2))"; }
await() {
    local deadline=$((SECONDS + 200))
    until "$@" >>await.log 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || { here link status >&2; echo "Timed out waiting for: $*" >&2; exit 1; }
        sleep 0.5
    done
}
kafka=(java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "$jars/*")
start_kafka() {
    "${kafka[@]}" kafka.Kafka kafka.properties >>kafka.log 2>&1 &
    pid=$!
    await there cluster health --wait
}
produce() { tr ' ' '\n' <<<"$2" | there produce "$1" --key-separator = 2>>produce.log; }
status_has() { here link status | grep -P "$1"; }
values() { "$1" consume "$2" --from-beginning -f %v 2>>consume.log; }

"${kafka[@]}" kafka.tools.StorageTool format -t bGluay1mYWlsdXJlcy1pZA -c kafka.properties >kafka.log 2>&1
"$thalweg" start --data thalweg --override "listeners=PLAINTEXT://127.0.0.1:$((port + 2))" --override thalweg.metrics.listener= \
    --override thalweg.link.sources.dir=sources --override offsets.retention.minutes=1 \
    --override offsets.retention.check.interval.ms=200 >thalweg.log 2>&1 &
start_kafka
there topic create compacted forbidden intact recreated regrown truncated --partitions 1
there topic alter compacted --set cleanup.policy=compact --set segment.ms=100 --set min.cleanable.dirty.ratio=0
there acl allow link read describe-configs --topic '*'
there acl allow link describe --group '*'
there acl allow link describe describe-configs --cluster
for topic in compacted forbidden intact recreated regrown truncated; do produce "$topic" a=0; done
there group reset-offsets idle --topic intact --to-latest --execute
mkdir backup
cp -r kafka/{compacted,regrown,truncated}-0 backup
for topic in compacted regrown truncated; do produce "$topic" 'b=1 c=2'; done
here link create link --source-on-nodes --copy-acls false
for topic in compacted forbidden intact recreated regrown truncated; do await status_has "\t$topic\tmirroring\t0\t"; done
has_offset() { here group describe idle | grep -P '^intact\t0\t1\t'; }
await has_offset
copied=$SECONDS

# Three partitions lose their ends, as after an unclean election.
here link pause link
kill "$pid"
wait "$pid" || true
rm -r kafka/{compacted,regrown,truncated}-0
cp -r backup/* kafka
start_kafka
there topic delete recreated --yes
await there topic create recreated --partitions 1
there acl deny link read --topic forbidden
for topic in compacted forbidden intact recreated regrown; do produce "$topic" 'x=7 x=8 x=9'; done
is_compacted() { produce compacted x=3 && [[ "$(values there compacted)" != *[789]* ]]; }
await is_compacted
here link resume link
await status_has '\tcompacted\tfailed\t.*other records at offset 2'
await status_has '\tforbidden\tstopped\t.*lacks READ'
await status_has '\tintact\tmirroring\t0\t'
await status_has '\trecreated\tfailed\t.*deleted and created again'
await status_has '\tregrown\tfailed\t.*other records at offset 2'
await status_has '\ttruncated\tfailed\t.*no longer has offset 2'
for expected in compacted=012 forbidden=0 intact=0789 recreated=0 regrown=012 truncated=012; do
    [ "$(values here "${expected%=*}")" = "${expected#*=}" ] || { echo "The mirror does not have: $expected" >&2 && exit 1; }
done
there acl remove --user link --topic forbidden --yes
await status_has '\tforbidden\tmirroring\t0\t'

# The offset is still there after its retention, even if the link then copies nothing more.
is_due() { [ "$SECONDS" -gt $((copied + 65)) ]; }
await is_due
here link pause link
has_offset
echo "Each topic stopped with its cause and kept its records."
