#!/usr/bin/env bash
# Makes a whole release whose worker runs with glibc 2.35 and later, whatever this machine has. It needs Rust and a Docker engine.
#   release.sh [--tag TAG]    TAG must name the version of the source
# The programs are compiled in a container of Ubuntu 22.04. The images take their libraries from this machine.
set -euo pipefail
cd "$(dirname "$0")/.."
[[ $# -eq 0 || ($# -eq 2 && "$1" = --tag) ]] || { sed -n '2,/^set /s/^# //p' "$0" >&2 && exit 2; }
docker info >/dev/null || { echo "error: no Docker engine responds" >&2 && exit 1; }
# The archives get the notice of musl from this machine.
scripts/setup.sh dist

docker build --tag thalweg-builder --build-arg "RUST=$(rustc --version | cut -d ' ' -f 2)" --file docker/Dockerfile.builder scripts

# A directory of its own, because cargo would take libraries that were compiled against this machine's glibc for current.
built=$(realpath -m "${CARGO_TARGET_DIR:-target}/portable")
mkdir -p "$built/programs"
in_builder() {
    docker run --rm --init --user "$(id -u):$(id -g)" --volume "$PWD:$PWD:ro" --volume "$built:$built" --workdir "$PWD" \
        --env "CARGO_TARGET_DIR=$built" --env "CARGO_HOME=$built/cargo" thalweg-builder "$@"
}
in_builder cargo xtask dist --edge "$@"
in_builder cargo xtask dist "$@"
cp "$built/image-edge/thalweg" "$built/programs/thalweg-edge"
cp "$built/image/thalweg" "$built/release/thalweg-flow" "$built/programs"

cargo xtask dist --all --programs "$built/programs" "$@"
