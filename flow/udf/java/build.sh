#!/usr/bin/env bash
# Compiles driver.jar. It is committed, so that neither building nor running the worker needs a JDK.
set -euo pipefail
export LC_ALL=C
cd "$(dirname "$0")"
../../../scripts/setup.sh functions
flink=${XDG_CACHE_HOME:-$HOME/.cache}/thalweg/pyflink/flink
classes=$(mktemp -d)
trap 'rm -rf "$classes"' EXIT

javac --release 11 -proc:none -Xlint:all,-path,-classfile -Werror -cp "$flink/lib/*" -d "$classes" ./*.java
# A test compares this name with the sources.
touch "$classes/thalweg/sources-$(cat ./*.java | sha256sum | cut -d ' ' -f 1)"
jar --create --file driver.jar --no-manifest --date 2020-01-01T00:00:00Z -C "$classes" thalweg
