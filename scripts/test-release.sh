#!/usr/bin/env bash
# Installs a release archive in a new minimal Debian root without Rust, and runs its tutorial there as an ordinary user. It needs root.
#   test-release.sh [ARCHIVE]
# Without an archive, it packs $THALWEG_BIN and $THALWEG_FLOW_BIN, or debug builds. If their worker is linked to the system's RocksDB,
# which that of a release is not, the root gets that package too.
set -euo pipefail
archive=${1:+$(realpath -e "$1")}
cd "$(dirname "$0")/.."
[ "$(id -u)" -eq 0 ] || { echo "error: this test needs root" >&2 && exit 1; }
scripts/setup.sh release
PATH=$PATH:/usr/sbin
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT

if [ -z "$archive" ]; then
    target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
    [ -n "${THALWEG_BIN:-}" ] || cargo build --locked --workspace --bin thalweg
    [ -n "${THALWEG_FLOW_BIN:-}" ] || scripts/flow.sh cargo build --locked --bin thalweg-flow
    strip -o "$work/thalweg" "${THALWEG_BIN:-$target/debug/thalweg}"
    strip -o "$work/thalweg-flow" "${THALWEG_FLOW_BIN:-$target/debug/thalweg-flow}"
    # In a directory of its own, so that the archive cannot be mistaken for a release.
    cargo build --locked --workspace --bin xtask
    CARGO_TARGET_DIR=$work "$target/debug/xtask" dist --programs "$work"
    archive=$(echo "$work"/archives/*.tar.gz)
fi

tar -xzf "$archive" -C "$work" --strip-components=1 --wildcards '*/thalweg-flow'
packages=postgresql-client
rocksdb=$(readelf --dynamic "$work/thalweg-flow" | sed -n 's/.*\[librocksdb\.so\.\(.*\)\]/librocksdb\1/p')
if [ -n "$rocksdb" ]; then
    echo "This worker needs $rocksdb, so it is not that of a release."
    packages+=,$rocksdb
fi
root=$work/root
debootstrap --variant=minbase --include="$packages" bookworm "$root" >"$work/log" 2>&1 || { tail "$work/log" >&2 && exit 1; }
printf '127.0.0.1 localhost\n' >"$root/etc/hosts"
chroot "$root" useradd --create-home --home-dir /reader reader
install -m 644 -t "$root/reader" "$archive" "$archive.sha256"

# Runs each `sh` block of the tutorial. One that is followed by its output only reads, and is repeated until a job has caught up.
follow_tutorial() {
    local line kind='' text='' kinds=() texts=() index checked=0 attempt printed
    while IFS= read -r line; do
        if [[ "$line" != '```'* ]]; then
            text+=$line$'\n'
        elif [ -z "$kind" ]; then
            kind=${line#'```'} text=''
        else
            kinds+=("$kind") texts+=("$text") kind=''
        fi
    done <"$1"

    bash -c "exec ${texts[0]}" >dev.log 2>&1 &
    until grep -qs Ctrl-C dev.log; do
        kill -0 $! || { cat dev.log >&2 && return 1; }
        sleep 0.2
    done
    for index in "${!kinds[@]}"; do
        [ "${kinds[index]}" = sh ] || continue
        if [ "${kinds[index + 1]:-}" != text ]; then
            bash -ec "${texts[index]}"
            continue
        fi
        for attempt in {1..100}; do
            printed=$(bash -ec "${texts[index]}" 2>&1) || true
            [ "$(tr -d ' \n' <<<"$printed")" != "$(tr -d ' \n' <<<"${texts[index + 1]}")" ] || break
            [ "$attempt" -lt 100 ] || { printf '%sprints\n%s\n' "${texts[index]}" "$printed" >&2 && return 1; }
            sleep 0.5
        done
        checked=$((checked + 1))
    done
    kill $!
    wait $!
    [ "$checked" -gt 0 ]
    echo "The archive installs, and all $checked outputs of the tutorial are right."
}

as_reader() {
    if command -v cargo rustc cc; then return 1; fi
    sha256sum --check ./*.sha256
    tar -xzf ./*.tar.gz
    cd thalweg-*/
    grep -q '^tokio ' THIRD-PARTY-LICENSES.txt
    export PATH=$HOME/.local/bin:$PATH
    scripts/install.sh
    follow_tutorial docs/tutorial.md
}
{ declare -f follow_tutorial as_reader && echo 'cd && as_reader'; } >"$root/test.sh"

# The namespaces give the tutorial its usual ports, and take the processes and mounts with them when they end.
# shellcheck disable=SC2016
timeout 900 unshare --mount --net --pid --fork --kill-child --mount-proc="$root/proc" bash -ec '
    ip link set lo up
    mount --rbind /dev "$1/dev"
    exec chroot --userspec=reader:reader "$1" env -i HOME=/reader PATH=/usr/bin:/bin bash -eu /test.sh' - "$root" </dev/null
