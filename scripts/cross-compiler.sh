#!/usr/bin/env bash
# Installs the C compiler for `cargo xtask dist --target arm64|armv7` and prints its command.
#   scripts/cross-compiler.sh arm64|armv7
set -euo pipefail

case "${1:-}" in
    arm64 | armv7) "$(dirname "$0")/setup.sh" "$1" >&2 ;;
    *) echo "usage: $0 arm64|armv7" >&2 && exit 2 ;;
esac
[ "$1" = arm64 ] || { echo arm-linux-gnueabihf-gcc && exit; }

# Debian's cross compiler is for glibc. The headers of musl go into the cache, so that the system needs no foreign architecture.
folder="${XDG_CACHE_HOME:-$HOME/.cache}/thalweg/aarch64-linux-musl"
if [ ! -x "$folder/gcc" ]; then
    command -v apt-get >/dev/null || { echo "Please install a C compiler for aarch64-linux-musl." >&2 && exit 1; }
    rm -rf "$folder"
    mkdir -p "$folder/apt/partial"
    apt=(apt-get -qq -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o "Dir::State::Lists=$folder/apt"
        -o "Dir::Cache=$folder/apt" -o "APT::Sandbox::User=$(id -un)")
    "${apt[@]}" update >&2
    (cd "$folder/apt" && "${apt[@]}" download musl-dev:arm64 >&2)
    dpkg -x "$folder"/apt/musl-dev_*.deb "$folder"
    rm -rf "$folder/apt"
    # The last directory has the kernel's headers. Rust brings the C library itself.
    install /dev/stdin "$folder/gcc" <<END
#!/bin/sh
exec aarch64-linux-gnu-gcc -nostdinc -isystem "$folder/usr/include/aarch64-linux-musl" \\
    -isystem "$(aarch64-linux-gnu-gcc -print-file-name=include)" -idirafter /usr/aarch64-linux-gnu/include "\$@"
END
fi
echo "$folder/gcc"
