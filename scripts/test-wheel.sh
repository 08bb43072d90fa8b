#!/usr/bin/env bash
# Installs the wheel in a new virtual environment outside the checkout, and runs its tests and the examples of docs/testing.md.
#   test-wheel.sh [--bench] [WHEEL]
#   --bench    measures the time to the first consumed record instead, beside Apache Kafka's
# Without a wheel, it packs $THALWEG_BIN or a debug build. XTASK names an xtask that is built already.
set -euo pipefail
top=$(CDPATH='' cd "$(dirname "$0")/.." && pwd)
is_bench=false
[ "${1:-}" != --bench ] || { is_bench=true && shift; }
"$top/scripts/setup.sh" wheel
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Builds a program, and prints its path.
built() (cd "$top" && cargo build --locked --workspace --bin "$1" && cd "${CARGO_TARGET_DIR:-target}" && echo "$PWD/debug/$1")

if "$is_bench" || [ $# -eq 0 ]; then XTASK=${XTASK:-$(built xtask)}; fi
if [ $# -eq 0 ]; then
    strip -o "$work/thalweg" "${THALWEG_BIN:-$(built thalweg)}"
    CARGO_TARGET_DIR=$work "$XTASK" dist --broker-only --wheel --programs "$work"
    set -- "$work"/archives/*.whl
fi
python3 -m venv "$work/venv"
export PATH=$work/venv/bin:$PATH GUIDE=$top/docs/testing.md
pip install --quiet --requirement "$top/python/tests/requirements.txt" "$1"
cp -R "$top/python/tests" "$work"
cd "$work/tests"
if "$is_bench"; then
    python first_record.py "$XTASK"
    exit
fi

mkdir "$work/tmp"
TMPDIR=$work/tmp pytest --quiet --strict-markers --numprocesses 10
for _ in {1..100}; do
    left=$(compgen -G "$work/tmp/thalweg-*"; pgrep -fl "$work/") || true
    [ -n "$left" ] || { echo "No process and no directory is left." && exit; }
    sleep 0.1
done
echo "error: these are left: $left" >&2
exit 1
