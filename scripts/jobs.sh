# shellcheck shell=bash
# A script that sources this file stops its background jobs, with their descendants, on Ctrl-C and SIGTERM.
# Cargo does not pass a signal on to its compilers. A process group for each job would hide them from Ctrl-Z and a hangup.

# Suspends a process and its descendants, so that none starts another, and prints their ids.
suspend_tree() {
    local child
    kill -STOP "$1" 2>/dev/null || return 0
    echo "$1"
    while IFS=/ read -r _ _ child _; do
        suspend_tree "$child"
    done < <(grep -lsx "PPid:.$1" /proc/[0-9]*/status)
}

stop_jobs() {
    local job tree
    # A second signal must not leave them suspended.
    trap '' INT TERM
    for job in $(jobs -p); do
        mapfile -t tree < <(suspend_tree "$job")
        kill -TERM "${tree[@]}" || true
        kill -CONT "${tree[@]}" || true
        wait "$job" || true
    done 2>/dev/null
}

trap 'stop_jobs; exit 130' INT
trap 'stop_jobs; exit 143' TERM
