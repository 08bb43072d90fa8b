#!/usr/bin/env bash
# The web console in console/. `build` rewrites the committed dist/; `check` lints, checks types and compares dist/ with a fresh build;
# `test` runs the browser tests against $THALWEG_BIN and $THALWEG_FLOW_BIN, which it builds if that is not set;
# `bench` measures how fast each page shows with 10,000 topics and groups on $THALWEG_BIN.
# `cost` measures schema lookups, and the latency of Kafka clients beside an open console.
# `pictures` renews those in docs/images/, with both programs.
set -euo pipefail
scripts="$(cd "$(dirname "$0")" && pwd)"
cd "$scripts/../console"

PATH="$PWD/node_modules/.bin:${XDG_CACHE_HOME:-$HOME/.cache}/thalweg/node/bin:$PATH"
"$scripts/setup.sh" console
if ! cmp -s package-lock.json node_modules/.installed-lock; then
    npm ci --ignore-scripts --silent
    cp package-lock.json node_modules/.installed-lock
fi

case "${1:-}" in
    build) vite build --logLevel warn ;;
    check)
        biome ci --error-on-warnings
        tsc
        vite build --logLevel warn --outDir node_modules/.cache/dist
        diff -rq dist node_modules/.cache/dist || { echo "console/dist is out of date: run scripts/console.sh build" >&2; exit 1; }
        ;;
    test | bench | cost | pictures)
        : "${THALWEG_BIN:?set it to the absolute path of a broker that was built with the current console/dist}"
        "$scripts/setup.sh" browser
        if [[ "$1" =~ test|pictures ]] && [ -z "${THALWEG_FLOW_BIN:-}" ]; then
            target=$(realpath -m "${CARGO_TARGET_DIR:-../target}")
            "$scripts/flow.sh" cargo build --locked --bin thalweg-flow --target-dir "$target"
            export THALWEG_FLOW_BIN=$target/debug/thalweg-flow
        fi
        rm -rf node_modules/.cache/tests
        tsc --project tests
        echo '{"type": "module"}' >node_modules/.cache/tests/package.json
        if [ "$1" = cost ]; then
            "$scripts/setup.sh" cost
            export THALWEG_BENCH_LOAD=$PWD/node_modules/.cache/bench-load
            go build -C ../xtask/bench-load -o "$THALWEG_BENCH_LOAD" .
        fi
        [ "$1" = test ] || exec node "node_modules/.cache/tests/$1.js"
        node --test --test-concurrency 1 --test-reporter spec "${@:2}" node_modules/.cache/tests/*.test.js
        ;;
    *)
        echo "usage: $0 build|check|test|bench|cost|pictures" >&2
        exit 2
        ;;
esac
