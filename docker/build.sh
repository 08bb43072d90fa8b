#!/usr/bin/env bash
# Builds the images thalweg, thalweg:small and thalweg-flow on Debian or Ubuntu, and pulls nothing.
#   build.sh ARCHIVE            from an archive of `cargo xtask dist`, without Rust
#   build.sh BROKER [WORKER]    from these programs, without Rust
#   build.sh [--broker-only]    compiles the programs; in an unpacked archive, takes those of the archive
# Without a worker, there is no image thalweg-flow, and thalweg cannot run `dev`.
# THALWEG_IMAGE and THALWEG_FLOW_IMAGE give the images other names.
set -euo pipefail
top=$(CDPATH='' cd "$(dirname "$0")/.." && pwd)
image="${THALWEG_IMAGE:-thalweg}"

programs=()
for argument in "$@"; do
    case "$argument" in
        -h | --help)
            sed -n '2,/^set /s/^# //p' "$0"
            exit
            ;;
        --broker-only) programs+=("$argument") ;;
        *)
            [ -f "$argument" ] || { echo "error: '$argument' is not a file; see $0 --help" >&2 && exit 2; }
            programs+=("$(realpath "$argument")")
            ;;
    esac
done
docker info >/dev/null || { echo "error: no Docker engine responds" >&2 && exit 1; }

cd "$top"
source docker/parts.sh
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if [[ "${programs[0]:-}" = *.tar.gz ]]; then
    # This verifies the checksum, and that the programs start here.
    PATH=$work/bin:$PATH scripts/install.sh "${programs[@]}" --root "$work" >/dev/null
    tar -xzf "${programs[0]}" -C "$work/bin" --strip-components=1 --wildcards '*/THIRD-PARTY-LICENSES.txt' 2>/dev/null ||
        echo "The archive has no notices of its libraries, so the images have none." >&2
    programs=("$work"/bin/thalweg*)
elif [[ ! -e Cargo.toml && $# -eq 0 ]]; then
    programs=("$top/thalweg")
    [ ! -f "$top/thalweg-flow" ] || programs+=("$top/thalweg-flow")
elif [[ ! -e Cargo.toml && "$*" = --broker-only ]]; then
    programs=("$top/thalweg")
fi

docker/rootfs.sh "$work/context/rootfs" "${programs[@]}"
repository=$(sed 's/:[^:/]*$//' <<<"$image")
images=("$image" "$repository:small")
build_image docker/Dockerfile "$work/context" --target small -t "${images[1]}"
build_image docker/Dockerfile "$work/context" -t "$image"
if [ -d "$work/context/rootfs/flow" ]; then
    images+=("${THALWEG_FLOW_IMAGE:-thalweg-flow}")
    build_image docker/Dockerfile.flow "$work/context" -t "${images[2]}"
fi
for built in "${images[@]}"; do
    echo "$built $(($(docker image inspect --format '{{.Size}}' "$built") / 1000000)) MB"
done
