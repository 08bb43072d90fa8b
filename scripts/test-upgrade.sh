#!/usr/bin/env bash
# Upgrades three nodes from the previous release one by one, with TLS and ACLs, while a Java client writes and copies in transactions.
# No write may fail or be lost, and maintenance and the definitions of tables must survive. A node of that release is then refused until it is upgraded.
# The controller listener is plaintext until a joint restart secures it, as in the changelog's steps. Everything listens on loopback.
# It builds the old binary unless THALWEG_OLD_BIN is set, and the new one unless THALWEG_BIN is.
set -euo pipefail
cd "$(dirname "$0")/.."
checkout="$PWD"

scripts/setup.sh upgrade
work="$(mktemp -d)"
finish() {
    [ $? -eq 0 ] || tail -n 30 "$work"/*.log >&2 || true
    jobs -pr | xargs -r kill || true
    wait
    rm -rf "$work"
}
trap finish EXIT

old="$(realpath "${THALWEG_OLD_BIN:-$(scripts/previous-release.sh thalweg)}")"
[ -n "${THALWEG_BIN:-}" ] || cargo build --workspace --bin thalweg
new="$(realpath "${THALWEG_BIN:-${CARGO_TARGET_DIR:-target}/debug/thalweg}")"
mvn --quiet --batch-mode --file compat-tests/clients/java-4/pom.xml dependency:build-classpath -Dmdep.outputFile="$work/class-path"
cd "$work"

read -r -a ports < <(python3 -c '
import socket
print(*[s.getsockname()[1] for s in [socket.create_server(("127.0.0.1", 0)) for _ in range(8)]])')
certificate() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -keyout "$1.key" -out "$1.crt" "${@:2}" 2>/dev/null; }
certificate ca
for name in node load; do
    certificate "$name" -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:false -addext subjectAltName=IP:127.0.0.1
    cat "$name.key" "$name.crt" >"$name.pem"
    printf '%s\n' ssl.{key,trust}store.type=PEM "ssl.keystore.location=$name.pem" ssl.truststore.location=ca.crt >"$name.tls"
    printf '%s\n' security.protocol=SSL "$(cat "$name.tls")" \
        "bootstrap.servers=127.0.0.1:${ports[0]},127.0.0.1:${ports[1]},127.0.0.1:${ports[2]}" >"$name.properties"
done

nodes=()
trust=thalweg.controller.network.trusted=true
start() {
    cat node.tls - >"$1.properties" <<END
node.id=$1
log.dirs=data-$1
listeners=SSL://127.0.0.1:${ports[$1]},CONTROLLER://127.0.0.1:${ports[$1 + 4]}
listener.security.protocol.map=SSL:SSL,CONTROLLER:PLAINTEXT
inter.broker.listener.name=SSL
controller.listener.names=CONTROLLER
controller.quorum.voters=0@127.0.0.1:${ports[4]},1@127.0.0.1:${ports[5]},2@127.0.0.1:${ports[6]}
ssl.client.auth=required
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:CN=node
min.insync.replicas=2
END
    [ "$2" = "$old" ] || echo "$trust" >>"$1.properties"
    THALWEG_METRICS=127.0.0.1:0 "$2" start -f "$1.properties" >>"node-$1.log" 2>&1 &
    nodes[$1]=$!
}
admin() { "$new" "$@" --command-config node.properties >>admin.log 2>&1; }
await_health() { admin cluster health --wait --timeout 2m; }
await_progress() {
    local wanted=$(($(wc -l <load.log) + 50)) deadline=$((SECONDS + 120))
    until [ "$(wc -l <load.log)" -ge "$wanted" ]; do
        kill -0 "$load" && [ "$SECONDS" -lt "$deadline" ] || { echo "The load has stopped." >&2; exit 1; }
        sleep 0.2
    done
}

definitions() { python3 "$checkout/compat-tests/upgrade/definitions.py" "${ports[$1]}" "${@:2}"; }
eventually() {
    local deadline=$((SECONDS + 60))
    until "$@"; do
        [ "$SECONDS" -lt "$deadline" ] || { echo "This does not succeed: $*" >&2; exit 1; }
        sleep 0.2
    done
}
shows() { grep -qa "$1" <("${@:2}"); }
tables=()
# Creates a table with pinned partitions through a node, and checks that every node shows all tables.
add_table() {
    local table=table-${#tables[@]} node
    tables+=("$table")
    "$new" kafka-topics --create --topic "$table" --replica-assignment 0:1:2,1:2:0 \
        --bootstrap-server "127.0.0.1:${ports[$1]}" --command-config node.properties >>admin.log 2>&1
    eventually definitions "$1" "$table"
    for node in 0 1 2; do
        for table in "${tables[@]}"; do eventually shows "defined-$table" definitions "$node"; done
    done
}

for node in 0 1 2; do start "$node" "$old"; done
await_health
for topic in load-in load-out forbidden; do admin topic create "$topic" --partitions 6 --replicas 3; done
for resource in topic group transactional-id; do admin acl allow User:CN=load all "--$resource" load- --prefix; done
add_table 0
await_health

mkfifo input
touch load.log
timeout 900 java -cp "$(cat class-path)" "$checkout/compat-tests/upgrade/Load.java" load.properties <input >load.log 2>load-errors.log &
load=$!
exec 3>input
await_progress
for node in 0 1 2; do
    admin cluster maintenance "$node" --wait --timeout 2m
    kill "${nodes[node]}"
    wait "${nodes[node]}"
    await_progress
    start "$node" "$new" 3>&-
    await_health
    eventually shows '"maintenance"' "$new" cluster balance -o json --command-config node.properties
    admin cluster maintenance "$node" --undo
    add_table "$node"
    await_progress
    echo "node $node is upgraded"
done
exec 3>&-
wait "$load"
tail -n 1 load.log

start 3 "$old"
eventually grep -q 'it has data format 6' node-3.log
kill "${nodes[3]}" 2>/dev/null || true
wait "${nodes[3]}" || true
start 3 "$new"
eventually shows "\b${ports[3]}\b" "$new" cluster brokers -o plain --command-config node.properties
await_health
echo "a new node has joined after its upgrade"

kill "${nodes[@]}"
wait "${nodes[@]}"
trust=
for node in 0 1 2 3; do start "$node" "$new"; done
await_health
add_table 0
echo "the nodes sign in with their certificates"
