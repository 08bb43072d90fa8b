#!/usr/bin/env bash
# Lays out the files of the thalweg-flow image in a new directory: docker/rootfs-flow.sh DIRECTORY [BINARY]
# Without a binary, it builds one.
set -euo pipefail
into=$(realpath -m "$1")
mkdir "$into"
mkdir -p "$into/data/var/lib/thalweg-flow"
binary=$into/program/usr/bin/thalweg-flow
if [ $# -gt 1 ]; then
    install -D -m 755 "$2" "$binary"
else
    "$(dirname "$0")/../scripts/flow.sh" install --no-track --root "$into/program/usr"
fi
strip "$binary"

# RocksDB, its codecs, the C and C++ libraries, and the loader.
libraries=$(ldd "$binary")
if grep 'not found' <<<"$libraries" >&2; then
    exit 1
fi
for file in $(grep -o '/[^ ]*' <<<"$libraries") /etc/ssl/certs/ca-certificates.crt; do
    install -D -m 755 "$file" "$into/program$file"
done
