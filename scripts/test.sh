#!/usr/bin/env bash
# Runs the tests. Each step installs what it needs.
#   test.sh             the broker, the simulator and the SQL engine; needs only Rust and a C compiler, and no root
#   test.sh --changed   the rest of CI: lints, process tests, Apache Kafka, and the suites and costly tests that the change touches
#   test.sh --long      the tests and steps that CI may leave out; it resumes until the source changes
#   test.sh --full      all of these, the campaigns and the upgrades
#   test.sh STEP…       the named steps of `cargo xtask check`; `quick flow-tests` need only packages of Debian and PyPI
set -euo pipefail
cd "$(dirname "$0")/.."
if [[ "$*" =~ ^(-h|--help)$ ]]; then
    sed -n '2,/^set /s/^# //p' scripts/test.sh
    exit
fi
scripts/setup.sh build
# The default of macOS is 256 open files.
[ "$(uname)" != Darwin ] || ulimit -Sn 10240
exec cargo run --locked --package xtask -- check "${@:-quick}"
