#!/usr/bin/env bash
# Builds the images and tests them in a real engine: the small one, the demo, the project's compose files, and those of docker/stacks.
#   docker/test.sh [ARCHIVE | BROKER [WORKER]]    a program that is not given is built
#   docker/test.sh thalweg-images-*.tar.gz        loads the images of a release instead
# Installs Debian's docker.io and docker-compose if they are missing. Without a running engine it starts one of its own,
# with its own socket and data, and ends it again.
set -euo pipefail
cd "$(dirname "$0")/.."
source docker/compose.sh

as_root=()
[ "$(id -u)" -eq 0 ] || as_root=(sudo)
missing=()
for need in dockerd:docker.io docker-compose:docker-compose kcat:kcat psql:postgresql-client; do
    command -v "${need%%:*}" >/dev/null || [ -x "/usr/sbin/${need%%:*}" ] || missing+=("${need##*:}")
done
if [ "${#missing[@]}" -gt 0 ]; then
    "${as_root[@]}" apt-get update -qq
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" iptables
fi

work="$(mktemp -d)"
engine=""
container=""
# The following commands apply to this compose file.
use() { compose=(docker-compose -f "docker/$1" -p thalweg-test); }
use compose.yaml
export THALWEG_IMAGE=thalweg:test THALWEG_FLOW_IMAGE=thalweg-flow:test THALWEG_PORT="${THALWEG_PORT:-29793}"
export THALWEG_HTTP_PORT=$((THALWEG_PORT + 1)) THALWEG_POSTGRES_PORT=$((THALWEG_PORT + 2))

finish() {
    local status=$?
    if [ "$status" -ne 0 ]; then
        "${compose[@]}" logs --tail 50 2>/dev/null || true
        [ -z "$engine" ] || tail -n 20 "$work/dockerd.log"
    fi
    [ -z "$container" ] || docker rm -fv "$container" >/dev/null 2>&1 || true
    "${compose[@]}" down --volumes >/dev/null 2>&1 || true
    if [ -n "$engine" ]; then
        "${as_root[@]}" kill "$engine" 2>/dev/null || true
        wait "$engine" 2>/dev/null || true
    fi
    "${as_root[@]}" rm -rf "$work"
    exit "$status"
}
trap finish EXIT

if ! docker info >/dev/null 2>&1; then
    export DOCKER_HOST="unix://$work/docker.sock"
    "${as_root[@]}" dockerd --host "$DOCKER_HOST" --group "$(id -gn)" --data-root "$work/data" --exec-root "$work/run" \
        --pidfile "$work/pid" ${DOCKERD_FLAGS:-} >"$work/dockerd.log" 2>&1 &
    engine=$!
    until docker info >/dev/null 2>&1; do
        kill -0 "$engine" || exit 1
        sleep 0.5
    done
    docker info --format 'engine {{.ServerVersion}}, storage {{.Driver}}'
fi

if [[ $# -eq 1 && "$1" != *.tar.gz ]]; then
    scripts/flow.sh install --no-track --root "$work"
    set -- "$1" "$work/bin/thalweg-flow"
fi
if [[ "$(basename "${1:-}")" = thalweg-images-* ]]; then
    docker load --quiet --input "$1"
    docker tag thalweg:latest "$THALWEG_IMAGE"
    docker tag thalweg-flow:latest "$THALWEG_FLOW_IMAGE"
else
    docker/build.sh "$@"
fi

expect() {
    if [ "$1" != "$2" ]; then
        printf 'expected:\n%s\nfound:\n%s\n' "$1" "$2" >&2
        return 1
    fi
}
# Asks until it works, for half a minute.
patiently() {
    for _ in $(seq 60); do
        "$@" >/dev/null 2>&1 && return
        sleep 0.5
    done
    "$@"
}

# Both images trust public CAs, and a tool that knows only ZooKeeper says what to change.
for image in thalweg:small "$THALWEG_IMAGE"; do
    container="$(docker create "$image")"
    docker cp "$container:/etc/ssl/certs/ca-certificates.crt" "$work/ca.crt"
    grep -q 'BEGIN CERTIFICATE' "$work/ca.crt"
    docker rm -v "$container" >/dev/null
done
said="$(docker run --rm "$THALWEG_IMAGE" kafka-topics --zookeeper zookeeper:2181 --list 2>&1 || true)"
grep -q 'Replace --zookeeper' <<<"$said"

# The small image: nothing but the binary. A volume where Kafka's images have theirs gets the data.
container="$(docker run -d -v /var/lib/kafka/data thalweg:small)"
patiently docker exec "$container" /thalweg topic list
echo "written in the small one" | docker exec -i "$container" /thalweg produce greetings
docker restart "$container" >/dev/null
patiently docker exec "$container" /thalweg topic list
expect "written in the small one" "$(docker exec "$container" /thalweg consume greetings --from-beginning)"
expect "  data  /var/lib/kafka/data" "$(docker logs "$container" 2>/dev/null | grep '^  data' | tail -n 1)"
grep -q 'KAFKA_THALWEG_HTTP_ANONYMOUS=if-open' <<<"$(docker logs "$container" 2>/dev/null)"
docker rm -fv "$container" >/dev/null
container=""
echo "the small image serves, and keeps its data in the volume that it has"

http() { curl --silent --show-error --fail --noproxy '*' "http://localhost:$THALWEG_HTTP_PORT$1" "${@:2}"; }
sql() { psql -XAt -h 127.0.0.1 -p "$THALWEG_POSTGRES_PORT" -c "$1"; }
has_sold_over() { [ "$(sql 'SELECT sum(sold) FROM totals')" -gt "$1" ]; }

container="$(docker run -d -p "127.0.0.1:$THALWEG_PORT:$THALWEG_PORT" -p "127.0.0.1:$THALWEG_HTTP_PORT:9644" \
    -p "127.0.0.1:$THALWEG_POSTGRES_PORT:9650" "$THALWEG_IMAGE" dev --demo --port "$THALWEG_PORT")"
patiently has_sold_over 0
sold=$(sql 'SELECT sum(sold) FROM totals')
patiently has_sold_over "$sold"
http /ui/ >/dev/null
grep -q coffee <<<"$(http /api/v1/sql --json '{"sql": "SELECT product FROM totals"}')"
expect 0 "$(kcat -b "localhost:$THALWEG_PORT" -C -t orders -c 1 -f '%o')"
expect 1000 "$(docker exec "$container" stat -c %u /proc/1)"
docker stop "$container" >/dev/null
expect 0 "$(docker inspect --format '{{.State.ExitCode}}' "$container")"
docker start "$container" >/dev/null
patiently has_sold_over "$sold"
docker rm -fv "$container" >/dev/null
container=""
echo "the demo serves live totals to the console, psql and kcat, and continues after a restart"

# Whether all containers of the compose file, or of one service, have this health.
are() {
    local id
    for id in $("${compose[@]}" ps -a -q "${@:2}"); do
        [ "$(docker inspect --format '{{.State.Health.Status}}' "$id")" = "$1" ] || return 1
    done
}
healthy() { patiently are healthy; }
# Ends the compose file, and checks that only its named volumes were in use.
down() {
    # shellcheck disable=SC2046
    docker inspect --format '{{range .Mounts}}{{println .Name}}{{end}}' $("${compose[@]}" ps -a -q) >"$work/volumes"
    expect "" "$(grep -v -e '^thalweg-test_' -e '^$' "$work/volumes")"
    "${compose[@]}" down --volumes
}
inside() { "${compose[@]}" exec -T thalweg thalweg "$@"; }
outside() { kcat -b "localhost:$THALWEG_PORT" -t greetings "$@"; }

"${compose[@]}" up -d --no-build
healthy
echo "written inside" | inside produce greetings
echo "written outside" | outside -P
both=$'written inside\nwritten outside'
expect "$both" "$(inside consume greetings --from-beginning)"
expect "$both" "$(outside -C -e -q)"
echo "written and read inside and outside"

has_count() { [ "$(sql 'SELECT n FROM counted')" = "$1" ]; }
http /ui/ >/dev/null
inside schema list
expect "[]" "$(http /subjects)"
"${compose[@]}" exec -T flow thalweg-flow deploy --name counted - <<'SQL'
CREATE TABLE greetings (text STRING) WITH ('connector' = 'kafka', 'topic' = 'greetings', 'properties.bootstrap.servers' = 'thalweg:29092',
  'scan.startup.mode' = 'earliest-offset', 'format' = 'raw');
CREATE TABLE counted (word STRING PRIMARY KEY NOT ENFORCED, n BIGINT) WITH ('connector' = 'upsert-kafka', 'topic' = 'counted',
  'properties.bootstrap.servers' = 'thalweg:29092', 'key.format' = 'raw', 'value.format' = 'json');
INSERT INTO counted SELECT SUBSTRING(text, 1, 7), COUNT(*) FROM greetings GROUP BY SUBSTRING(text, 1, 7);
SQL
patiently has_count 2
said="$(http /api/v1/sql --json '{"sql": "SELECT word FROM counted"}')"
grep -q written <<<"$said"
echo "the console, the registry, a job and psql work from this machine"

id="$("${compose[@]}" ps -q thalweg)"
"${compose[@]}" stop
expect 0 "$(docker inspect --format '{{.State.ExitCode}}' "$id")"
"${compose[@]}" start
healthy
expect "$both" "$(outside -C -e -q)"
echo "stopped cleanly, started again, nothing is missing"

docker kill --signal KILL "$id" >/dev/null
is_worker_unready() { ! "${compose[@]}" exec -T flow wget -q -O - http://127.0.0.1:9645/readyz; }
patiently is_worker_unready
"${compose[@]}" start
healthy
expect "$both" "$(outside -C -e -q)"
echo "killed, started again, nothing is missing"
down

use compose-flow.yaml
"${compose[@]}" up -d --no-build --scale flow=2
healthy
expect 2 "$(http /api/v1/groups/thalweg-flow.workers | grep -o member_id | wc -l)"
down
echo "two workers are healthy, and form one group"

# This file has fixed ports, which may be taken here.
sed -E 's/^( *ports:).*/\1 []/' docker/compose-three.yaml >"$work/three.yaml"
compose=(docker-compose --project-directory docker -f "$work/three.yaml" -p thalweg-test)
node() { "${compose[@]}" exec -T "node-$1" thalweg "${@:2}"; }
"${compose[@]}" up -d --no-build
healthy
echo "written to three" | node 1 produce greetings
node 2 schema list
"${compose[@]}" kill node-1
patiently node 2 topic describe greetings
expect "written to three" "$(node 3 consume greetings --from-beginning)"
"${compose[@]}" kill
"${compose[@]}" start node-1 node-2
names_node_3() { grep -q 'Start node 3' <<<"$(node 1 cluster health --timeout 5 2>&1)"; }
patiently names_node_3
"${compose[@]}" start
healthy
expect "written to three" "$(node 1 consume greetings --from-beginning)"
down
echo "three nodes tolerate the loss of one, and name the one that they wait for"

docker/stacks.sh
