#!/usr/bin/env bash
# Installs what is missing: `setup.sh build` what the broker needs, `setup.sh image` what its container images need,
# `setup.sh test` what tests need, `setup.sh s3` what test-s3.sh needs, `setup.sh flow` what thalweg-flow needs,
# `setup.sh upgrade` what test-upgrade.sh needs, `setup.sh link` what test-link.sh needs,
# `setup.sh compat` what test-compat.sh needs, `setup.sh migration` what test-migration.sh needs,
# `setup.sh arm64` and `setup.sh armv7` a cross compiler, `setup.sh arm-test` what test-arm.sh needs,
# `setup.sh flow-test` the clients that its tests use,
# `setup.sh postgres` a PostgreSQL server, `setup.sh mqtt` Mosquitto,
# `setup.sh console` Node.js, `setup.sh browser` Chromium,
# `setup.sh registry` what test-registry.sh needs, `setup.sh telemetry` what test-telemetry.sh needs,
# `setup.sh connectors` all servers that the tests of connectors start.
set -euo pipefail

# command or file -> Debian package
build_needs=(cc:build-essential git:git)
image_needs=(musl-gcc:musl-tools busybox:busybox-static bash-static:bash-static curl:curl update-ca-certificates:ca-certificates)
test_needs=(python3:python3 java:openjdk-17-jre-headless mvn:maven kcat:kcat)
postgres_needs=(psql:postgresql-client initdb:postgresql)

needs=("${build_needs[@]}")
case "${1:-test}" in
    build | console) ;;
    arm64) needs+=(aarch64-linux-gnu-gcc:gcc-aarch64-linux-gnu /usr/aarch64-linux-gnu/include/linux/mman.h:linux-libc-dev-arm64-cross) ;;
    armv7) needs+=(arm-linux-gnueabihf-gcc:gcc-arm-linux-gnueabihf /usr/arm-linux-gnueabihf/include/stdio.h:libc6-dev-armhf-cross) ;;
    arm-test) needs+=(qemu-arm:qemu-user kcat:kcat unshare:util-linux /usr/arm-linux-gnueabihf/lib/libc.so.6:libc6-dev-armhf-cross) ;;
    browser) needs+=(chromium:chromium) ;;
    cost) needs+=(wrk:wrk) ;;
    image) needs+=("${image_needs[@]}") ;;
    test) needs+=("${test_needs[@]}" curl:curl) ;;
    s3) needs+=(curl:curl openssl:openssl python3:python3) ;;
    upgrade | link) needs+=(openssl:openssl python3:python3 javac:openjdk-17-jdk-headless mvn:maven) ;;
    compat | migration) needs+=(javac:openjdk-17-jdk-headless mvn:maven kcat:kcat curl:curl) ;;
    registry | telemetry)
        needs+=(curl:curl openssl:openssl python3:python3 javac:openjdk-17-jdk-headless mvn:maven go:golang-go)
        [ "$1" = telemetry ] || needs+=(npm:npm)
        python3 -c 'import ensurepip' 2>/dev/null || needs+=(python3-venv:python3-venv)
        ;;
    flow) needs+=(pkg-config:pkg-config) ;;
    flow-test)
        needs+=(psql:postgresql-client openssl:openssl)
        python3 -c 'import ensurepip' 2>/dev/null || needs+=(python3-venv:python3-venv)
        ;;
    postgres) needs+=("${postgres_needs[@]}") ;;
    mqtt) needs+=(mosquitto:mosquitto mosquitto_pub:mosquitto-clients) ;;
    connectors)
        needs+=("${postgres_needs[@]}" "${test_needs[@]}" curl:curl sqlite3:sqlite3 carbon-cache:graphite-carbon)
        needs+=(mosquitto:mosquitto mosquitto_pub:mosquitto-clients nats-server:nats-server)
        ;;
    *)
        echo "usage: $0 [build|arm64|armv7|arm-test|console|browser|image|test|s3|upgrade|link|compat|migration|registry|telemetry|flow|flow-test|postgres|mqtt|connectors]" >&2
        exit 2
        ;;
esac

if ! command -v cargo >/dev/null; then
    echo "Rust is missing: install it from https://rustup.rs, then run this again." >&2
    exit 1
fi

# Rust operators of dataflows are compiled for it.
if [ "${1:-}" = flow ] && command -v rustup >/dev/null && [ ! -d "$(rustc --print sysroot)/lib/rustlib/wasm32-wasip1" ]; then
    rustup target add wasm32-wasip1
fi

for directory in /usr/sbin /usr/lib/postgresql/*/bin; do
    PATH="$PATH:$directory"
done
missing=()
for need in "${needs[@]}"; do
    command -v "${need%%:*}" >/dev/null || [[ "$need" = /* && -e "${need%%:*}" ]] || missing+=("${need##*:}")
done
if [ "${1:-}" = flow ] && command -v dpkg-query >/dev/null; then
    for library in libclang-dev librocksdb-dev; do
        [ "$(dpkg-query -W -f '${db:Status-Status}' "$library" 2>/dev/null)" = installed ] || missing+=("$library")
    done
fi

install_packages() {
    if ! command -v apt-get >/dev/null; then
        echo "Please install: $*" >&2
        exit 1
    fi
    as_root=()
    if [ "$(id -u)" -ne 0 ]; then
        as_root=(sudo)
    fi
    echo "Installing $*"
    # Debian would start the servers among them, now and at each boot. Tests start their own.
    if [ ! -e /usr/sbin/policy-rc.d ]; then
        trap '"${as_root[@]}" rm -f /usr/sbin/policy-rc.d' EXIT
        printf '#!/bin/sh\nexit 101\n' | "${as_root[@]}" install /dev/stdin /usr/sbin/policy-rc.d
    fi
    "${as_root[@]}" apt-get update -qq
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@"
    for package in "$@"; do
        case "$package" in
            postgresql | mosquitto | nats-server | graphite-carbon)
                "${as_root[@]}" systemctl --quiet disable "${package/graphite-carbon/carbon-cache}" 2>/dev/null || true
                ;;
        esac
    done
}
[ "${#missing[@]}" -eq 0 ] || install_packages "${missing[@]}"

# from_conda PROGRAM PACKAGE…: Debian has no package for it.
from_conda() {
    [ ! -x "$cache/$1/bin/$1" ] || return 0
    command -v micromamba >/dev/null || { echo "Install micromamba, which installs $1, then run this again." >&2; exit 1; }
    micromamba create --quiet --yes --prefix "$cache/$1" --channel conda-forge "${@:2}"
}
cache="${XDG_CACHE_HOME:-$HOME/.cache}/thalweg"
# Vite needs `require` of ES modules, which Node.js has since 20.19.
if [ "${1:-}" = console ] && ! node -e 'process.exit(process.features.require_module ? 0 : 1)' 2>/dev/null; then
    from_conda node nodejs=22
fi
if [ "${1:-}" = connectors ]; then
    from_conda minio minio-server
    from_conda duckdb libduckdb duckdb-cli
fi
if [ "${1:-}" = connectors ] || [ "${1:-}" = telemetry ]; then
    # The directory and its stamp are those of xtask.
    pom="$(dirname "$0")/../xtask/reference-kafka/pom.xml"
    kafka="$cache/reference-kafka-$(sed -n 's|.*<kafka.version>\(.*\)</.*|\1|p' "$pom")"
    if ! cmp -s "$pom" "$kafka/pom.xml"; then
        rm -rf "$kafka/jars"
        mvn -q -B -f "$pom" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$kafka/jars"
        cp "$pom" "$kafka"
    fi
    ln -sfn "$kafka/jars" "$cache/kafka-jars"
fi
