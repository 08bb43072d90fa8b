#!/usr/bin/env bash
# Lays out the files of the thalweg-flow image in a new directory: docker/rootfs-flow.sh DIRECTORY [BINARY]
# Without a binary, it builds one.
set -euo pipefail
into=$(realpath -m "$1")
given=${2:+$(realpath -e "$2")}
cd "$(dirname "$0")/.."
source docker/parts.sh
scripts/setup.sh image

mkdir "$into"
mkdir -p "$into/data/var/lib/thalweg-flow" "$into/data/tmp"
chmod 1777 "$into/data/tmp"
root=$into/program
binary=$root/usr/bin/thalweg-flow
if [ -n "$given" ]; then
    install -D -m 755 "$given" "$binary"
else
    scripts/flow.sh install --no-track --root "$root/usr"
fi
! command -v strip >/dev/null || strip "$binary"

add_libraries "$binary" "$root"
# For health checks.
borrow "$(command -v busybox)" "$root" /usr/bin/wget
add_certificates "$root"
add_licenses "${given:-$binary}" "$root"
