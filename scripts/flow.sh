#!/usr/bin/env bash
# Builds thalweg-flow, with the RocksDB of Debian or Ubuntu where there is one and the bundled source otherwise.
#   flow.sh install [OPTION…]   installs it beside cargo's other programs
#   flow.sh test [ARGUMENT…]    builds the broker and runs the tests of flow/; FLOW_TEST_SETUP=test skips `setup.sh connectors`
#   flow.sh lint                runs ruff and mypy on the Python that is part of it
#   flow.sh record [NAME]       records the results of Flink that the tests compare with
#   flow.sh bench [ARGUMENT…]   measures it, alone and beside Flink, through `cargo xtask bench worker`
#   flow.sh cargo ARGUMENT…     runs cargo on the worker's packages, unless the arguments select others
#   flow.sh COMMAND…            builds it and runs it in the current directory, as in `flow.sh run job.sql`
set -euo pipefail
# Before 4.4, as on macOS, Bash takes an empty array for an unset variable.
((BASH_VERSINFO[0] * 100 + BASH_VERSINFO[1] >= 404)) || set +u
root=$(CDPATH='' cd "$(dirname "$0")/.." && pwd)
"$root/scripts/setup.sh" flow >&2

if [ -z "${ROCKSDB_LIB_DIR:-}${ROCKSDB_COMPILE:-}" ]; then
    # The bindings come from the crate's own header. Every function that the worker calls is in RocksDB 7.8 and later.
    # Other builds of the library may bring their own allocator, as conda-forge's does, with which the worker crashes.
    if library=$(dpkg-query --listfiles librocksdb-dev 2>/dev/null | grep '/librocksdb\.so$') &&
        dpkg --compare-versions "$(dpkg-query --show --showformat '${Version}' librocksdb-dev)" ge 7.8; then
        ROCKSDB_LIB_DIR=${library%/*}
        export ROCKSDB_LIB_DIR
    else
        echo "There is no librocksdb-dev 7.8 or later of Debian or Ubuntu: the first build compiles the bundled one, which takes much longer." >&2
    fi
fi

target=${CARGO_TARGET_DIR:-target}
[[ "$target" = /* ]] || target=$root/$target
# The tests run their Python clients with this interpreter, which `setup.sh flow-test` installs.
export FLOW_PYTHON=${XDG_CACHE_HOME:-$HOME/.cache}/thalweg/flow-python/bin/python

# thalweg-shared-features gives the libraries the features of the whole workspace, so that they are compiled once for both programs.
packages=(--package 'flow-*' --package thalweg-shared-features)
for argument in "$@"; do
    case "$argument" in
        --) break ;;
        -p* | --package | --package=* | --workspace | --all | --manifest-path*) packages=() ;;
    esac
done

# Only Rust operators need this target, so a failed download stops nothing.
offer_wasm() {
    "$root/scripts/setup.sh" wasm >&2 || echo "Continuing. Before you use Rust operators, run: rustup target add wasm32-wasip1" >&2
}

case "${1:-}" in
    install)
        offer_wasm
        package=(--path "$root/flow/worker")
        for option in "${@:2}"; do
            case "$option" in --git | --git=*) package=(flow-worker) ;; esac
        done
        CARGO_TARGET_DIR=$target exec cargo install --locked "${package[@]}" "${@:2}"
        ;;
    test)
        cd "$root"
        if [ -z "${THALWEG_BIN:-}" ]; then
            cargo build --workspace --bin thalweg
            THALWEG_BIN=$(cd "${CARGO_TARGET_DIR:-target}" && pwd)/debug/thalweg
            export THALWEG_BIN
        fi
        scripts/setup.sh flow-test >&2
        [ "${FLOW_TEST_SETUP:-}" = test ] || scripts/setup.sh connectors >&2
        exec cargo test --locked "${packages[@]}" "${@:2}"
        ;;
    lint)
        "$root/scripts/setup.sh" flow-test >&2
        venv=$target/flow-lint
        [ -x "$venv/bin/pytest" ] || { python3 -m venv "$venv" && "$venv/bin/pip" install --quiet 'ruff==0.14.*' 'mypy==1.*' 'pytest==8.*'; }
        "$venv/bin/ruff" check --quiet --no-cache "$root/flow" "$root/deploy" "$root/python" "$root/compat-tests/upgrade"
        "$venv/bin/mypy" --strict --ignore-missing-imports --cache-dir "$venv/cache" "$root/python"
        "$venv/bin/mypy" --strict --ignore-missing-imports --cache-dir "$venv/cache" "$root/flow/worker/tests/process/iceberg/peers/lake.py"
        exec "$venv/bin/mypy" --strict --cache-dir "$venv/cache" "$root/flow/udf/src/driver.py" "$root/flow/udf/src/flink/pyflink_driver.py" "$root"/flow/worker/src/commands/templates/*.py
        ;;
    bench)
        scenarios=() flags=()
        shift
        while [ $# -gt 0 ]; do
            case "$1" in
                --rate | --rate=*) flags+=("--event-rate${1#--rate}") ;;
                -*) flags+=("$1") ;;
                *) scenarios+=("worker/$1") ;;
            esac
            case "$1" in
                --help | --list | --*=*) ;;
                --*) [ $# -lt 2 ] || { shift && flags+=("$1"); } ;;
            esac
            shift
        done
        exec cargo run --quiet --manifest-path "$root/Cargo.toml" --package xtask -- bench "${scenarios[@]:-worker}" "${flags[@]}"
        ;;
    record) exec "$root/flow/flink/record.sh" "${@:2}" ;;
    cargo)
        [ "${2:-}" != test ] || offer_wasm
        [[ "${2:-}" =~ ^(bench|build|check|clippy|doc|test|tree)$ ]] || packages=()
        cd "$root/flow"
        CARGO_TARGET_DIR=$target exec "${@:1:2}" "${packages[@]}" "${@:3}"
        ;;
    *)
        offer_wasm
        exec cargo run --manifest-path "$root/Cargo.toml" --locked --release --package flow-worker --bin thalweg-flow \
            --target-dir "$target" -- "$@"
        ;;
esac
