#!/usr/bin/env bash
# Prints the path of a program of the previous release, and builds it from the history if it is not cached.
#   previous-release.sh thalweg|thalweg-flow
set -euo pipefail
cd "$(dirname "$0")/.."
program=${1:?usage: $0 thalweg|thalweg-flow}
# That release is the last one with a commit in the table of the upgrade notes.
commit=$(sed -n 's/^| [0-9.]* | .\([0-9a-f]\{7,\}\). |.*/\1/p' docs/reference/upgrade-notes.md | tail -n 1)
built=${XDG_CACHE_HOME:-$HOME/.cache}/thalweg/upgrade/$commit/$program

if [ ! -x "$built" ]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    git archive "$commit" | tar -x -C "$work"
    CARGO_TARGET_DIR=$work/target "$work/scripts/flow.sh" cargo build --locked --workspace --bin "$program" >&2
    install -D "$work/target/debug/$program" "$built"
fi
echo "$built"
