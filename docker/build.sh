#!/usr/bin/env bash
# Builds both images on a machine that may have nothing but Rust and a Docker engine:
#   docker/build.sh [BINARY]    thalweg and thalweg:small; without a static binary, `cargo xtask dist --broker-only` makes one
# Where images can be pulled, `docker compose -f docker/compose.yaml build` does the same without Rust.
set -euo pipefail
cd "$(dirname "$0")/.."
export DOCKER_BUILDKIT="${DOCKER_BUILDKIT:-0}"
image="${THALWEG_IMAGE:-thalweg}"
files=target/image
# Each image has its own, so that two can be built at once.
made="${image%:*}-files"
docker/rootfs.sh "$files/rootfs" "$@"

# The files take the place of the stage that compiles.
cat >"$files/Dockerfile" <<'END'
FROM scratch
COPY rootfs/compatible/usr/bin/busybox /bin/sh
COPY rootfs /rootfs
END
quietly() { "$@" >"$files/log" 2>&1 || { cat "$files/log" >&2; return 1; }; }
quietly docker build -t "$made" "$files"
build() { quietly docker build -f docker/Dockerfile --build-arg BUILDER="$made" "$@" .; }
build --target small -t "${image%:*}:small"
build -t "$image"
docker image ls --format '{{.Repository}}:{{.Tag}} {{.Size}}' "${image%:*}"
