#!/usr/bin/env bash
# Installs what the tests need, and runs them.
#   test.sh            tests both programs; needs only Rust and Debian's packages
#   test.sh --peers    the rest of CI: all process tests, real clients and servers, and lints
#   test.sh --full     both, and the campaigns
#   test.sh STEP…      the named steps of `cargo xtask check`
set -euo pipefail
cd "$(dirname "$0")/.."
[ $# -gt 0 ] || set -- --basic
if [ "$1" = --basic ]; then
    scripts/setup.sh test
else
    scripts/setup.sh ci
fi
exec cargo xtask check "$@"
