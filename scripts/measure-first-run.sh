#!/usr/bin/env bash
# Times commands on the committed source, in a new minimal Debian root that has only Rust and git. It needs root and debootstrap.
#   measure-first-run.sh DIRECTORY [COMMAND…]
# Without commands, a user who is not root runs the README's two: the demo until kcat and psql have results, and then the tests.
# That user may use sudo for the demo, but not for the tests.
# DIRECTORY must not exist. It needs about 20 GB, and is kept with each command's log.
set -euo pipefail
if [[ $# -eq 0 || "$1" == -* ]]; then
    sed -n '2,/^set /s/^# //p' "$0"
    [[ "${1:-}" == -h || "${1:-}" == --help ]] && exit
    exit 2
fi
root=$(realpath -m -- "$1")
shift
[ $# -gt 0 ] || set -- add_user 'as_user follow_demo' 'rm /etc/sudoers.d/reader && as_user scripts/test.sh'
cd "$(dirname "$0")/.."

mkdir -- "$root"
debootstrap --variant=minbase --include=ca-certificates,git bookworm "$root" >"$root/debootstrap.log"
cp -a "$(rustc --print sysroot)" "$root/opt/rust"
git clone --quiet --no-hardlinks . "$root/thalweg"
# The root resolves names and trusts certificates as this machine does. Its packages start no services.
cp /etc/hosts /etc/resolv.conf "$root/etc/"
cp -a /usr/local/share/ca-certificates/. "$root/usr/local/share/ca-certificates/"
chroot "$root" update-ca-certificates >/dev/null
printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
chmod +x "$root/usr/sbin/policy-rc.d"

# The mounts end with their namespace. Tests cannot create user namespaces after `chroot`, so the root is pivoted.
enter() {
    mount --bind "$1" "$1"
    for directory in dev proc sys; do mount --rbind "/$directory" "$1/$directory"; done
    pivot_root "$1" "$1/mnt"
    cd /thalweg
    umount --lazy /mnt
    exec env -i HOME=/root PATH=/opt/rust/bin:/usr/local/bin:/usr/sbin:/usr/bin bash -c "$2"
}
export -f enter

add_user() {
    apt-get -qq update && apt-get -qq install -y sudo
    useradd --create-home reader
    echo 'reader ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/reader
    chown -R reader .
}

as_user() {
    HOME=~reader setpriv --reuid reader --regid reader --init-groups bash -ec "$(declare -f follow_demo); $1"
}

follow_demo() {
    PORT=29092 QUERY_PORT=29650 timeout 2h scripts/demo.sh --serve &
    until kcat -C -q -e -c 1 -b 127.0.0.1:29092 -t orders -f '%k\n' 2>/dev/null | grep .; do
        kill -0 $!
        sleep 3
    done
    echo "measured: kcat has read a record after $SECONDS s"
    until psql -At -h 127.0.0.1 -p 29650 -c 'SELECT * FROM totals' 2>/dev/null | grep coffee; do
        kill -0 $!
        sleep 5
    done
    echo "measured: psql has shown the totals after $SECONDS s"
    kill $!
    wait $!
}

functions=$(declare -f add_user as_user follow_demo)
number=0 status=0
for command in "$@"; do
    number=$((number + 1))
    echo "$command (log: $root/$number.log)"
    TIMEFORMAT='    %0R s, with %0U s of user and %0S s of system CPU time'
    time unshare --mount bash -ec 'enter "$@"' - "$root" "$functions; $command" </dev/null >"$root/$number.log" 2>&1 || {
        echo "    FAILED"
        status=1
    }
    sed -n 's/^measured:/   /p' "$root/$number.log"
done
exit "$status"
