#!/usr/bin/env bash
# Installs the packages for one program of demo.sh, and builds it with progress. A failure names its cause and a remedy.
#   demo-build.sh thalweg|thalweg-flow
set -euo pipefail
# Before 4.4, as on macOS, Bash takes an empty array for an unset variable.
((BASH_VERSINFO[0] * 100 + BASH_VERSINFO[1] >= 404)) || set +u
CDPATH='' cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/jobs.sh
source scripts/jobs.sh

program=${1:-}
case "$program" in
    thalweg) role=broker packages=build client=kcat cargo=(cargo) ;;
    thalweg-flow) role=worker packages=flow client=psql cargo=(scripts/flow.sh cargo) ;;
    *)
        echo "usage: $0 thalweg|thalweg-flow" >&2
        exit 2
        ;;
esac
target=${CARGO_TARGET_DIR:-target}
[[ "$target" = /* ]] || target=$PWD/$target
log=$target/demo-$role.log

# give_up CAUSE REMEDY
give_up() {
    printf '\nerror: cannot build the %s\n  why: %s\n  try: %s\n' "$role" "$1" "$2"
    printf '  then: stop the demo if it still runs, and start it again; it keeps its data and what is compiled\n\n'
    exit 1
} >&2

# Copies cargo's output, without the line for each crate, which would scroll the broker's addresses off the screen.
# The progress bar is redrawn in place on a terminal, and printed twice a minute elsewhere.
show_progress() {
    local line status pending='' bar='' erase='' began=$SECONDS due=$SECONDS
    [ ! -t 1 ] || erase=$'\r\e[K'
    # Bash 3 cannot tell a timeout from the end of the input.
    local options=()
    [ "${BASH_VERSINFO[0]}" -lt 4 ] || options+=(-t 5)
    while true; do
        status=0
        IFS= read -r "${options[@]}" line || status=$?
        # A read that times out may return the start of a line.
        pending+=$line
        if [ "$status" -le 128 ]; then
            if [[ "$pending" =~ ^\ +(Building|Downloading|Fetch)\ .*[^\ ] ]]; then
                bar=${BASH_REMATCH[0]}
            elif [[ ! "$pending" =~ ^\ *((Compiling|Downloaded)\ |$) ]]; then
                printf '%s%s\n' "$erase" "$pending"
            fi
            pending=
            [ "$status" -eq 0 ] || break
        fi
        if [ -n "$erase" ]; then
            printf '%s%3d min%s' "$erase" $(((SECONDS - began) / 60)) "$bar"
        elif [[ -n "$bar" && "$SECONDS" -ge "$due" ]]; then
            printf '%3d min%s\n' $(((SECONDS - began) / 60)) "$bar"
            due=$((SECONDS + 30))
        fi
    done
    printf '%s' "$erase"
}

# The profile and the features are those of the tests, so that neither repeats the other's work.
compile() {
    local unbuffered_tr=(stdbuf -oL tr)
    [ "$(uname)" != Darwin ] || unbuffered_tr=(/usr/bin/tr -u)
    CARGO_TERM_COLOR=never CARGO_TERM_PROGRESS_WHEN=always CARGO_TERM_PROGRESS_WIDTH=72 \
        "${cargo[@]}" build --locked --workspace --bin "$program" --target-dir "$target" 2>&1 |
        "${unbuffered_tr[@]}" '\r' '\n' | tee "$log" | show_progress
}

printf '\n==> Building the %s, without optimization\n' "$role"
# These run in the foreground, where sudo can ask for a password. A trap waits for them, so SIGTERM never interrupts dpkg.
scripts/setup.sh "$packages" ||
    give_up "it needs packages that are missing and could not be installed" "install what the lines above name"
command -v "$client" >/dev/null || scripts/setup.sh "$client" || echo "The demo continues without the client $client."

mkdir -p "$target"
compile &
status=0
wait $! || status=$?
if [ "$status" -eq 0 ]; then
    printf 'This build is not for measuring speed. scripts/install.sh installs the optimized programs.\n\n'
elif [ "$status" -eq 137 ] || grep -qsiE 'signal:? 9\b|Killed signal|out of memory|memory allocation of|Cannot allocate memory' "$log"; then
    give_up "the compiler ran out of memory, or was killed" "free some memory, or compile one crate at a time: export CARGO_BUILD_JOBS=1"
else
    give_up "$(grep -s -m 1 '^error' "$log" || echo "the build exited with status $status")" "correct that error; the output is above, and in $log"
fi
trap - INT TERM
