#!/usr/bin/env bash
# Runs the `sh module` block of docs/own-code.md, which compiles a SmartModule, against $THALWEG_BIN or a debug build.
set -euo pipefail
top=$(CDPATH='' cd "$(dirname "$0")/.." && pwd)
program=$(realpath -e "${THALWEG_BIN:-${CARGO_TARGET_DIR:-$top/target}/debug/thalweg}")
thalweg() { "$program" "$@"; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
unset CARGO_TARGET_DIR RUSTC_WORKSPACE_WRAPPER

IFS='"' read -r _ _ _ THALWEG_BOOTSTRAP _ < <(exec "$program" start --temporary)
export THALWEG_BOOTSTRAP
awk '/^```/ { inside = ($0 == "```sh module"); next } inside' "$top/docs/own-code.md" |
    sed 's/# prints: \(.*\)/| diff - <(echo "\1")/' >block
grep -q diff block
# shellcheck source=/dev/null
source ./block
echo "The view shows what the guide says."
