# What the tests of the chart and the units share.
set -Eeuo pipefail
trap 'echo "failed in line $LINENO: $BASH_COMMAND" >&2' ERR
top=$PWD

ok() { echo "$(date +%T) ok: $*"; }

# block PAGE HEADING prints the first code block under a heading.
block() {
    awk -v title="$2" '/^#+ / { sub(/^#+ /, ""); is_under = $0 == title; next }
        is_under && /^```/ { if (fences++) exit; next } is_under && fences; END { exit fences != 2 }' "$top/$1"
}

eventually() {
    local deadline=$((SECONDS + 400))
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || { "$@" || return 1; }
        sleep 2
    done
}

# prints TEXT COMMAND… and refuses TEXT COMMAND… expect the text from a command that succeeds or fails.
prints() {
    local output
    output=$("${@:2}" 2>&1) && [[ $output = *"$1"* ]] || { echo "expected '$1': $output" >&2 && return 1; }
}
refuses() {
    local output
    ! output=$("${@:2}" 2>&1) && [[ $output = *"$1"* ]] || { echo "expected a failure with '$1': $output" >&2 && return 1; }
}
