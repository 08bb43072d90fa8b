# shellcheck shell=bash
# A script that sources this file stops its background jobs, with their descendants, on Ctrl-C and SIGTERM.
# Cargo does not pass a signal on to its compilers. A process group for each job would hide them from Ctrl-Z and a hangup.

# A minimal Linux has no pgrep, and macOS has no /proc.
children_of() {
    if command -v pgrep >/dev/null; then
        pgrep -P "$1"
    else
        grep -lsx "PPid:.$1" /proc/[0-9]*/status | cut -d / -f 3
    fi
}

# Suspends a process and its descendants, so that none starts another, and prints their ids.
suspend_tree() {
    local child
    kill -STOP "$1" 2>/dev/null || return 0
    echo "$1"
    for child in $(children_of "$1"); do
        suspend_tree "$child"
    done
}

stop_jobs() {
    local job tree process
    # A second signal must not leave them suspended.
    trap '' INT TERM
    for job in $(jobs -p); do
        tree=$(suspend_tree "$job")
        for process in $tree; do kill -TERM "$process" || true; done
        for process in $tree; do kill -CONT "$process" || true; done
        wait "$job" || true
    done 2>/dev/null
}

trap 'stop_jobs; exit 130' INT
trap 'stop_jobs; exit 143' TERM
