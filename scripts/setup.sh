#!/usr/bin/env bash
# Installs what is missing for the named groups, in one run of apt: scripts/setup.sh [GROUP…]
#   build          what building the broker needs
#   flow           what building thalweg-flow needs
#   wasm           the Rust target for which operators are compiled
#   kcat, psql     a Kafka client and a PostgreSQL client; they need no Rust
#   kerberos       MIT Kerberos, and the Kafka clients that are tested with it
#   dist           what building the release archive needs
#   sysroot        compilers for an old glibc, with which that archive runs on more systems; needs micromamba
#   wheel          what test-wheel.sh needs
#   image          what the container images contain; needs no Rust
#   image-source   what compiling the images in Docker needs
#   release        what test-release.sh needs; needs no Rust
#   actionlint     the linter for workflows; needs micromamba
#   arm64, armv7   a cross compiler
#   nextest        the test runner; it is compiled if there is no micromamba
#   test           what the process tests need from Debian and PyPI; the default
#   connectors     all servers that the tests of connectors start; needs micromamba
#   mysql          MySQL and MariaDB; needs micromamba
#   opensearch     OpenSearch; needs micromamba
#   failover       a PostgreSQL that has failover slots; needs micromamba, and is part of connectors
#   zookeeper      Apache Kafka 3.9 with ZooKeeper, or the release in ZOOKEEPER_KAFKA
#   debezium       Kafka Connect with Debezium
#   flink-cdc      Apache Flink with Flink CDC, and MySQL 8.0 for it
#   handover       Java and Maven, which fetches Apache Flink
#   ci             test, connectors, compat, kerberos and nextest
#   functions      a JDK, and PyFlink with Flink's jars; part of connectors
#   iceberg        Iceberg's Java library, MinIO and iceberg-readers; part of connectors
#   iceberg-readers    PyIceberg, and DuckDB with its Iceberg extension
#   valgrind       Callgrind, for the short benchmark
#   flow-test      the clients that the tests of thalweg-flow use
#   postgres, mqtt, console, browser, cost    PostgreSQL, Mosquitto, Node.js, Chromium, wrk
#   s3, upgrade, link, compat, migration, registry, telemetry    what test-GROUP.sh needs
#   arm-test, measure-edge    what test-arm.sh and measure-edge.sh need
set -euo pipefail
# Before 4.4, as on macOS, Bash takes an empty array for an unset variable.
((BASH_VERSINFO[0] * 100 + BASH_VERSINFO[1] >= 404)) || set +u

for directory in /usr/sbin /usr/lib/postgresql/*/bin; do
    PATH="$PATH:$directory"
done

# Kafka needs Java 17, and the default of these releases is 11.
java=default
! grep -qsxE 'VERSION_CODENAME=(bullseye|focal|jammy)' /etc/os-release || java=openjdk-17

groups=()
missing=()
wants() { [[ " ${groups[*]} " = *" $1 "* ]]; }
add_missing() { [[ " ${missing[*]} " = *" $1 "* ]] || missing+=("$1"); }

# need COMMAND:PACKAGE…, with an absolute path in place of the command for a file.
need() {
    local pair
    for pair in "$@"; do
        command -v "${pair%%:*}" >/dev/null || [[ "$pair" = /* && -e "${pair%%:*}" ]] || add_missing "${pair##*:}"
    done
}

# For a package without a command to look for. Other distributions are assumed to have it.
need_package() {
    command -v dpkg-query >/dev/null || return 0
    [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null)" = installed ] || add_missing "$1"
}

need_venv() {
    need python3:python3
    python3 -c 'import ensurepip' 2>/dev/null || add_missing python3-venv
}

# Leaves out a package that flow.sh would not link to.
need_rocksdb() {
    [ -z "${ROCKSDB_LIB_DIR:-}${ROCKSDB_COMPILE:-}" ] || return 0
    local offered
    offered=$(LC_ALL=C apt-cache policy librocksdb-dev 2>/dev/null | sed -n 's/^ *Candidate: \([0-9]\)/\1/p') || true
    if [ -z "$offered" ] || dpkg --compare-versions "$offered" ge 7.8; then
        need_package librocksdb-dev
    fi
}

add_groups() {
    local group
    for group in "$@"; do
        ! wants "$group" || continue
        groups+=("$group")
        [[ "$group" =~ ^(kcat|psql|image|release)$ ]] || add_groups build
        case "$group" in
            build)
                need cc:build-essential git:git
                need_package ca-certificates
                ;;
            flow)
                need c++:build-essential
                [ "$(uname)" = Darwin ] || need pkg-config:pkg-config
                need_package libclang-dev
                need_rocksdb
                ;;
            wasm | console | opensearch | failover | actionlint | nextest | sysroot) ;;
            wheel)
                need "javac:$java-jdk-headless" go:golang-go node:nodejs
                need_venv
                ;;
            kcat) need kcat:kcat ;;
            valgrind) need valgrind:valgrind ;;
            psql) need psql:postgresql-client ;;
            kerberos)
                need krb5kdc:krb5-kdc kadmin.local:krb5-admin-server kinit:krb5-user kcat:kcat
                need "java:$java-jre-headless" mvn:maven
                need_package libsasl2-modules-gssapi-mit
                ;;
            dist) need musl-gcc:musl-tools ;;
            image)
                need bash-static:bash-static curl:curl update-ca-certificates:ca-certificates
                need_package busybox-static
                ;;
            image-source)
                add_groups image dist flow wasm
                need rsync:rsync
                ;;
            release) need debootstrap:debootstrap unshare:util-linux ip:iproute2 readelf:binutils ;;
            arm64) need aarch64-linux-gnu-gcc:gcc-aarch64-linux-gnu /usr/aarch64-linux-gnu/include/linux/mman.h:linux-libc-dev-arm64-cross ;;
            armv7) need arm-linux-gnueabihf-gcc:gcc-arm-linux-gnueabihf /usr/arm-linux-gnueabihf/include/stdio.h:libc6-dev-armhf-cross ;;
            test)
                add_groups flow flow-test postgres mqtt
                need curl:curl kcat:kcat strace:strace mkfs.ext4:e2fsprogs mkfs.xfs:xfsprogs ps:procps sqlite3:sqlite3 nats-server:nats-server
                ;;
            connectors)
                add_groups postgres mysql mqtt failover
                need pgbouncer:pgbouncer
                need python3:python3 "java:$java-jre-headless" mvn:maven kcat:kcat curl:curl
                need sqlite3:sqlite3 carbon-cache:graphite-carbon pt-online-schema-change:percona-toolkit nats-server:nats-server
                ;;
            zookeeper | debezium) need "java:$java-jre-headless" mvn:maven ;;
            handover | flink-cdc) need "javac:$java-jdk-headless" mvn:maven ;;
            ci) add_groups test connectors compat kerberos nextest ;;
            functions)
                need "javac:$java-jdk-headless"
                need_venv
                ;;
            iceberg)
                add_groups iceberg-readers
                need "javac:$java-jdk-headless" mvn:maven
                ;;
            iceberg-readers) need_venv ;;
            flow-test)
                add_groups wasm
                need psql:postgresql-client openssl:openssl
                need_venv
                ;;
            postgres) need psql:postgresql-client initdb:postgresql ;;
            mysql) need mariadbd:mariadb-server-core mariadb:mariadb-client-core /usr/lib/mysql/plugin/auth_ed25519.so:mariadb-server ;;
            mqtt) need mosquitto:mosquitto mosquitto_pub:mosquitto-clients ;;
            browser) need chromium:chromium ;;
            cost) need wrk:wrk ;;
            s3) need curl:curl openssl:openssl python3:python3 ;;
            upgrade | link) need openssl:openssl python3:python3 "javac:$java-jdk-headless" mvn:maven ;;
            compat | migration) need "javac:$java-jdk-headless" mvn:maven kcat:kcat curl:curl ;;
            registry | telemetry)
                need curl:curl openssl:openssl "javac:$java-jdk-headless" mvn:maven go:golang-go
                need_venv
                [ "$group" = telemetry ] || need npm:npm
                ;;
            arm-test) need qemu-arm:qemu-user kcat:kcat unshare:util-linux /usr/arm-linux-gnueabihf/lib/libc.so.6:libc6-dev-armhf-cross ;;
            measure-edge) need python3:python3 kcat:kcat ;;
            *)
                echo "There is no group '$group'." >&2
                sed -n '2,/^set /s/^# //p' "$0" >&2
                exit 2
                ;;
        esac
    done
}
add_groups "${@:-test}"
! wants connectors || add_groups functions iceberg

if wants build && ! command -v cargo >/dev/null; then
    echo "Rust is missing: install it from https://rustup.rs, then run this again." >&2
    exit 1
fi

# Without these tools, macOS has only placeholders for cc and git.
if wants build && [ "$(uname)" = Darwin ] && ! xcode-select --print-path >/dev/null 2>&1; then
    echo "The C compiler is missing: run 'xcode-select --install', then run this again." >&2
    exit 1
fi

# A subshell, so that its trap runs when apt has ended.
install_packages() (
    if ! command -v apt-get >/dev/null; then
        echo "Please install what Debian calls: $*" >&2
        exit 1
    fi
    as_root=()
    if [ "$(id -u)" -ne 0 ]; then
        if ! command -v sudo >/dev/null; then
            echo "Packages are missing, and so is sudo. Run this as root, then try again: apt-get update && apt-get install $*" >&2
            exit 1
        fi
        as_root=(sudo)
    fi
    echo "Installing $*"
    log=$(mktemp)
    policy=
    trap 'rm -f "$log"; [ -z "$policy" ] || "${as_root[@]}" rm -f "$policy"' EXIT
    # Debian would start the servers among them, now and at each boot. Tests start their own.
    if [ ! -e /usr/sbin/policy-rc.d ]; then
        policy=/usr/sbin/policy-rc.d
        printf '#!/bin/sh\nexit 101\n' | "${as_root[@]}" tee "$policy" >/dev/null
        "${as_root[@]}" chmod 755 "$policy"
    fi
    apt_get() {
        "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300 "$@" >>"$log" 2>&1
    }
    # One broken source fails the update, although the packages may be in another.
    apt_get update || true
    if ! apt_get install -y --no-install-recommends "$@"; then
        tail -n 30 "$log" >&2
        echo "apt-get could not install: $*" >&2
        exit 1
    fi
    for package in "$@"; do
        case "$package" in
            postgresql | pgbouncer | mosquitto | nats-server | graphite-carbon | krb5-kdc | krb5-admin-server | mariadb-server)
                service=${package/graphite-carbon/carbon-cache}
                "${as_root[@]}" systemctl --quiet disable "${service/mariadb-server/mariadb}" 2>/dev/null || true
                ;;
        esac
    done
)
[ "${#missing[@]}" -eq 0 ] || install_packages "${missing[@]}"

if wants wasm && command -v rustup >/dev/null && [ ! -d "$(rustc --print sysroot)/lib/rustlib/wasm32-wasip1" ]; then
    rustup target add wasm32-wasip1
fi

# from_conda PROGRAM PACKAGE…: Debian has no package for it.
from_conda() {
    [ ! -x "$cache/$1/bin/$1" ] || return 0
    command -v micromamba >/dev/null || { echo "Install micromamba, which installs $1, then run this again." >&2; exit 1; }
    micromamba create --quiet --yes --prefix "$cache/$1" --channel conda-forge "${@:2}"
}
cache="${XDG_CACHE_HOME:-$HOME/.cache}/thalweg"
# Vite needs `require` of ES modules, which Node.js has since 20.19.
if wants console && ! node -e 'process.exit(process.features.require_module ? 0 : 1)' 2>/dev/null; then
    from_conda node nodejs=22
fi
if wants connectors; then
    from_conda minio minio-server
    from_conda duckdb libduckdb duckdb-cli
fi
if wants sysroot && [ ! -e "$cache/sysroot/ready" ]; then
    # GCC 11 has the libstdc++ of RHEL 9.
    platform=linux-$(uname -m | sed 's/x86_//')
    from_conda sysroot "gxx_impl_$platform=11" "sysroot_$platform=2.28"
    # Otherwise each program would look for its libraries in this directory, on every machine.
    sed -i "s|-rpath $cache/sysroot/lib||g" "$cache"/sysroot/lib/gcc/*/*/specs
    # These links lead to the newest libraries, which the compiler itself runs with. Programs must be linked to those of GCC 11.
    rm -f "$cache"/sysroot/lib/gcc/*/*/lib{stdc++,gcc_s}.so*
    cp -P "$cache"/sysroot/*-conda-linux-gnu/lib/lib{stdc++,gcc_s}.so* "$cache"/sysroot/lib/gcc/*-conda-linux-gnu/*/
    touch "$cache/sysroot/ready"
fi
if wants actionlint; then
    from_conda actionlint actionlint
fi
if wants nextest && [ ! -x "$cache/cargo-nextest/bin/cargo-nextest" ]; then
    version=0.9.132
    (from_conda cargo-nextest "cargo-nextest=$version" 2>/dev/null) ||
        env -u RUSTC_WORKSPACE_WRAPPER cargo install --locked --debug --root "$cache/cargo-nextest" "cargo-nextest@$version"
fi
if wants flow-test; then
    requirements="$(dirname "$0")/../flow/worker/tests/process/requirements.txt"
    if ! cmp -s "$requirements" "$cache/flow-python/requirements.txt"; then
        python3 -m venv --clear "$cache/flow-python"
        "$cache/flow-python/bin/pip" install --quiet --no-compile --requirement "$requirements"
        cp "$requirements" "$cache/flow-python"
    fi
fi
if wants mysql; then
    from_conda mysqld mysql-server
fi
if wants failover && [ "$(id -u)" -eq 0 ]; then
    # PostgreSQL then runs as nobody, who cannot enter root's home.
    cache=/var/cache/thalweg from_conda postgres postgresql=18
    mkdir -p "$cache"
    ln -sfn /var/cache/thalweg/postgres "$cache/postgres"
elif wants failover; then
    from_conda postgres postgresql=18
fi
if wants connectors || wants opensearch; then
    from_conda opensearch opensearch=3
fi
if wants zookeeper; then
    release=${ZOOKEEPER_KAFKA:-3.9.1}
    pom="$(dirname "$0")/../xtask/zookeeper-kafka/pom.xml"
    kafka="$cache/zookeeper-kafka-$release"
    if ! cmp -s "$pom" "$kafka/pom.xml"; then
        rm -rf "$kafka/jars"
        mvn -q -B -f "$pom" -Dkafka.version="$release" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$kafka/jars"
        cp "$pom" "$kafka"
    fi
fi
if wants connectors || wants telemetry || wants kerberos; then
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
if wants test; then
    # Debian's librdkafka predates 2.1, which added the validation of leader epochs.
    requirements="$(dirname "$0")/../compat-tests/clients/confluent-kafka-python/requirements.txt"
    if ! cmp -s "$requirements" "$cache/librdkafka/requirements.txt"; then
        python3 -m venv --clear "$cache/librdkafka"
        "$cache/librdkafka/bin/pip" install --quiet --no-deps --no-compile --requirement "$requirements"
        ln -s "$cache"/librdkafka/lib/python*/site-packages/confluent_kafka.libs/librdkafka-* "$cache/librdkafka/librdkafka.so"
        cp "$requirements" "$cache/librdkafka"
    fi
fi
if wants flink-cdc && [ ! -x "$cache/mysql-8.0/bin/mysqld" ]; then
    from_conda mysql-8.0 mysql-server=8.0
fi
for peer in debezium:kafka_connect flink-cdc:cdc_tables/pipelines; do
    name="${peer%:*}"
    pom="$(dirname "$0")/../flow/worker/tests/process/connectors/${peer#*:}/pom.xml"
    if wants "$name" && ! cmp -s "$pom" "$cache/$name/pom.xml"; then
        rm -rf "$cache/$name/jars"
        mvn -q -B -f "$pom" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$cache/$name/jars"
        cp "$pom" "$cache/$name"
    fi
done
if wants functions; then
    requirements="$(dirname "$0")/../flow/flink/functions/requirements.txt"
    if ! cmp -s "$requirements" "$cache/pyflink/requirements.txt"; then
        python3 -m venv --clear "$cache/pyflink"
        "$cache/pyflink/bin/pip" install --quiet --no-deps --no-compile --requirement "$requirements"
        ln -s "$cache"/pyflink/lib/python*/site-packages/pyflink "$cache/pyflink/flink"
        cp "$requirements" "$cache/pyflink"
    fi
fi
peers="$(dirname "$0")/../flow/worker/tests/process/iceberg/peers"
if wants iceberg; then
    from_conda minio minio-server
    if ! cmp -s "$peers/pom.xml" "$cache/iceberg/pom.xml"; then
        rm -rf "$cache/iceberg/jars"
        mvn -q -B -f "$peers/pom.xml" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$cache/iceberg/jars"
        cp "$peers/pom.xml" "$cache/iceberg"
    fi
    for source in "$peers"/*.java; do
        ! cmp -s "$source" "$cache/iceberg/${source##*/}" || continue
        javac -Xlint:all,-path,-classfile -Werror -proc:none -cp "$cache/iceberg/jars/*" -d "$cache/iceberg/classes" "$source"
        cp "$source" "$cache/iceberg"
    done
fi
if wants iceberg-readers; then
    if ! cmp -s "$peers/requirements.txt" "$cache/iceberg/requirements.txt"; then
        python3 -m venv --clear "$cache/iceberg/python"
        "$cache/iceberg/python/bin/pip" install --quiet --no-compile --requirement "$peers/requirements.txt"
        cp "$peers/requirements.txt" "$cache/iceberg"
    fi
fi
