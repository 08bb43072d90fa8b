#!/usr/bin/env bash
# Builds the image thalweg-flow with this machine's Rust and libraries, and pulls nothing: docker/build-flow.sh [BINARY]
set -euo pipefail
docker=$(dirname "$0")
export DOCKER_BUILDKIT="${DOCKER_BUILDKIT:-0}"
image="${THALWEG_FLOW_IMAGE:-thalweg-flow}"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"$docker/../scripts/setup.sh" image
"$docker/rootfs-flow.sh" "$work/rootfs" "$@"

# These files replace the stage that compiles.
cp "$(command -v busybox)" "$work/sh"
printf 'FROM scratch\nCOPY sh /bin/sh\nCOPY rootfs /rootfs\n' >"$work/Dockerfile"
files=$(docker build --quiet "$work")
docker build --quiet -f "$docker/Dockerfile.flow" --build-arg BUILDER="$files" -t "$image" "$docker" >/dev/null
docker image ls --format '{{.Repository}}:{{.Tag}} {{.Size}}' "$image"
