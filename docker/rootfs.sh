#!/usr/bin/env bash
# Lays out the files of the images in FOLDER/small, /compatible, /folders and /flow: docker/rootfs.sh FOLDER [--broker-only | BROKER [WORKER]]
# Without programs, it builds a static broker and the worker. The shell of the compatible image is Debian's busybox and bash.
set -euo pipefail
cd "$(dirname "$0")/.."
source docker/parts.sh
into=$(realpath -m "$1")
scripts/setup.sh image
if [ "${2:---broker-only}" = --broker-only ]; then
    scripts/setup.sh build
    options=(--broker-only)
    [ $# -eq 2 ] || options+=(--worker-notices)
    binary=$(cargo run --package xtask -- dist "${options[@]}" | tail -n 1)
else
    binary=$(realpath -e "$2")
fi

rm -rf "$into"
mkdir -p "$into/small" "$into/compatible" "$into/folders"
# Where images of Kafka keep their data. Whoever is in the superuser's group may write there: Bitnami's user is.
for folder in var/lib/thalweg var/lib/kafka/data var/lib/redpanda/data bitnami/kafka/data kafka/data \
    tmp/kraft-combined-logs tmp/kafka-logs; do
    mkdir -p "$into/folders/$folder"
done
chmod -R g+w "$into/folders"
chmod 1777 "$into/folders/tmp"

install -m 755 "$binary" "$into/small/thalweg"
add_libraries "$binary" "$into/small"
add_certificates "$into/small"
add_licenses "$binary" "$into/small"

cd "$into/compatible"
root="$PWD"
mkdir -p usr/bin usr/lib etc root opt/kafka opt/bitnami/kafka/config kafka var/lib mnt/shared/config etc/kafka/secrets
ln -s usr/bin/thalweg thalweg
for link in bin sbin; do ln -s usr/bin "$link"; done
cp -a "$OLDPWD/docker/files/." .
install -m 755 "$binary" usr/bin/thalweg
add_libraries "$binary" .
borrow "$(command -v busybox)" . /usr/bin/busybox
borrow "$(command -v bash-static)" . /usr/bin/bash
# Health checks use curl.
borrow "$(command -v curl)" . /usr/bin/curl
add_libraries usr/bin/curl .
# Busybox as a shell would call its own nc, whatever lies in the path.
ln -s bash usr/bin/sh
for applet in $(busybox --list); do
    [ -e "usr/bin/$applet" ] || [ -L "usr/bin/$applet" ] || ln -s busybox "usr/bin/$applet"
done

# One binary under the names of Kafka's tools, with and without .sh, in the folders of all known images.
mkdir -p opt/kafka/bin
for tool in $("$binary" kafka-tools); do
    ln -s thalweg "usr/bin/$tool"
    ln -s ../../../usr/bin/thalweg "opt/kafka/bin/$tool"
done
ln -s ../../kafka/bin opt/bitnami/kafka/bin
ln -s ../opt/kafka/bin kafka/bin
chmod -R g+rwX etc/kafka etc/confluent opt/kafka/config opt/bitnami/kafka/config
cd "$OLDPWD"

if [ $# -ne 2 ]; then
    docker/rootfs-flow.sh "$into/flow" "${@:3:1}"
    [ $# -ne 1 ] || install -m 644 -t "$into/flow/program/usr/share/doc/thalweg" "${binary%/*}/THIRD-PARTY-LICENSES.txt"
    install -m 755 -t "$root/usr/bin" "$into/flow/program/usr/bin/thalweg-flow"
    add_libraries "$root/usr/bin/thalweg-flow" "$root"
fi
add_certificates "$root"
add_licenses "$binary" "$root"
