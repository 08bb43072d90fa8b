#!/usr/bin/env bash
# Makes a whole release for this machine's system and architecture, in target/archives/.
#   release.sh [--tag TAG]    TAG must name the version of the source
# On Linux, it needs Rust, Python, micromamba and a Docker engine. The programs then run on RHEL 9, whatever this machine has.
# On macOS, it needs Rust, Python and Homebrew's coreutils and gnu-tar, and makes no images.
set -euo pipefail
cd "$(dirname "$0")/.."
[[ $# -eq 0 || ($# -eq 2 && "$1" = --tag) ]] || { sed -n '2,/^set /s/^# //p' scripts/release.sh >&2 && exit 2; }

if [ "$(uname)" = Darwin ]; then
    PATH=$(brew --prefix coreutils)/libexec/gnubin:$(brew --prefix gnu-tar)/libexec/gnubin:$PATH
    exec cargo xtask dist --wheel "$@"
fi
scripts/setup.sh dist sysroot
exec cargo xtask dist --all --wheel "$@"
