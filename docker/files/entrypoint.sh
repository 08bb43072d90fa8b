#!/bin/bash
# Runs the container's command. Redpanda's image hands its command to rpk and splits it at blanks, and compose files rely on both.
[ "${1:-} ${2:-}" != "thalweg dev" ] || shift
read -r first _ <<<"${1:-}"
case "$first" in
    redpanda | topic | group | cluster | acl | security | registry | version | start)
        read -r -d '' -a words <<<"$*"
        [ "$first" != start ] || words=(redpanda "${words[@]}")
        exec rpk "${words[@]}"
        ;;
    dev)
        # Published ports do not reach a container's loopback address.
        set -- thalweg dev --all-interfaces "${@:2}"
        cd /var/lib/kafka/data || exit
        if [ "$(id -u)" -eq 0 ]; then
            mkdir -p thalweg-dev && chown appuser thalweg-dev
            exec su -c 'exec "$0" "$@"' -- appuser "$@"
        fi
        ;;
esac
exec "$@"
