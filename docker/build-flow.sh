#!/usr/bin/env bash
# Builds only the image thalweg-flow, with this machine's libraries, and pulls nothing: docker/build-flow.sh [BINARY]
# Without a binary, it compiles one.
set -euo pipefail
[ $# -eq 0 ] || set -- "$(realpath -e "$1")"
cd "$(dirname "$0")/.."
source docker/parts.sh
image="${THALWEG_FLOW_IMAGE:-thalweg-flow}"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

mkdir -p "$work/context/rootfs"
docker/rootfs-flow.sh "$work/context/rootfs/flow" "$@"
build_image docker/Dockerfile.flow "$work/context" -t "$image"
docker image ls --format '{{.Repository}}:{{.Tag}} {{.Size}}' "$image"
