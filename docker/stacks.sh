#!/usr/bin/env bash
# Starts every compose file of docker/stacks in a real engine, with the image that docker/build.sh made in the place of the one it was
# written for: its health checks pass, its init containers end well, an unmodified client (kcat) writes and reads from this machine and
# from another container, and the records are there after `down` and `up`.
#   docker/stacks.sh [--if-engine] [STACK…]    --if-engine: without an engine, says so and is content
set -euo pipefail
cd "$(dirname "$0")/stacks"
source ../compose.sh
# Debian's docker-compose hands builds to the command line, which may lack the newer builder.
export DOCKER_BUILDKIT="${DOCKER_BUILDKIT:-0}" COMPOSE_DOCKER_CLI_BUILD=0
image="${THALWEG_IMAGE:-thalweg}"
if [ "${1:-}" = --if-engine ]; then
    shift
    if ! docker info >/dev/null 2>&1; then
        echo "SKIPPED: no Docker engine answers, so no stack was started"
        exit 0
    fi
fi
docker info --format 'engine {{.ServerVersion}}, storage {{.Driver}}'

export KAFKA_IMAGE="$image" ZOOKEEPER_IMAGE=thalweg-stacks-zookeeper PORT="${PORT:-24290}"
export PORT_2=$((PORT + 1)) PORT_3=$((PORT + 2))
work="$(mktemp -d)"
project=thalweg-stacks
compose() { docker-compose -p "$project" -f "$stack.yaml" "$@"; }
finish() {
    local status=$?
    if [ "$status" -ne 0 ] && [ -n "${stack:-}" ]; then
        echo "FAILED: $stack" >&2
        compose ps >&2 || true
        compose logs --tail 60 >&2 || true
    fi
    [ -z "${stack:-}" ] || compose down --volumes --remove-orphans >/dev/null 2>&1 || true
    rm -rf "$work"
    exit "$status"
}
trap finish EXIT

# Nothing asks ZooKeeper, so anything that runs stands for it; a client of its own kind needs its libraries.
docker build -q -t "$ZOOKEEPER_IMAGE" - >/dev/null 2>&1 <<END
FROM $image
CMD ["sleep", "infinity"]
END
mkdir -p "$work/root/usr/bin"
cp "$(command -v kcat)" "$work/root/usr/bin/"
for library in $(ldd "$(command -v kcat)" | grep -o '/[^ ]*'); do
    mkdir -p "$work/root$(dirname "$library")"
    cp -L "$library" "$work/root$library"
done
printf 'FROM scratch\nCOPY root /\nENTRYPOINT ["/usr/bin/kcat"]\n' >"$work/Dockerfile"
docker build -q -t thalweg-stacks-client "$work" >/dev/null 2>&1

# Every service with a health check is healthy, every other that is no stand-in has ended well.
settled() {
    local id state
    for _ in $(seq 90); do
        local waiting=""
        for id in $(compose ps -a -q); do
            state="$(docker inspect --format \
                '{{.Config.Image}} {{if .State.Health}}{{.State.Health.Status}}{{else}}{{.State.Status}} {{.State.ExitCode}}{{end}}' "$id")"
            case "$state" in
                "$ZOOKEEPER_IMAGE running"* | *" healthy" | *" exited 0") ;;
                *" exited "*)
                    echo "a container ended with $state" >&2
                    return 1
                    ;;
                *) waiting="$state" ;;
            esac
        done
        [ -n "$waiting" ] || return 0
        sleep 1
    done
    echo "still $waiting after 90 seconds" >&2
    return 1
}
outside() { timeout 60 kcat -X topic.metadata.refresh.interval.ms=500 -b "localhost:$PORT" "${login[@]}" "$@"; }
inside() { timeout 60 docker run --rm -i --network "${project}_default" thalweg-stacks-client -b "$broker" "${login[@]}" "$@"; }
expect() {
    local found
    found="$(cat)"
    if [ "$found" != "$1" ]; then
        printf 'expected:\n%s\nfound:\n%s\n' "$1" "$found" >&2
        return 1
    fi
}

stacks=("$@")
[ $# -gt 0 ] || for file in *.yaml; do stacks+=("${file%.yaml}"); done
for stack in "${stacks[@]}"; do
    # Where other containers find the broker.
    broker="$(sed -n 's/^# inside: //p' "$stack.yaml")"
    read -r -a login <<<"$(sed -n 's/^# login: //p' "$stack.yaml")"
    compose up -d --build >"$work/log" 2>&1 || { cat "$work/log" >&2; exit 1; }
    settled
    echo outside | outside -t written -P
    echo inside | inside -t written -P
    outside -t written -C -e -q | sort | expect $'inside\noutside'
    inside -t written -C -e -q | sort | expect $'inside\noutside'
    compose down >"$work/log" 2>&1
    compose up -d >"$work/log" 2>&1 || { cat "$work/log" >&2; exit 1; }
    settled
    outside -t written -C -e -q | sort | expect $'inside\noutside'
    compose down --volumes >"$work/log" 2>&1
    echo "ok $stack"
done
stack=""
echo "${#stacks[@]} passed, 0 failed"
