#!/usr/bin/env bash
# Installs thalweg and thalweg-flow. A build installs the broker first, which stays if the worker fails.
#   install.sh [--broker-only] [--edge] [OPTIONS OF CARGO INSTALL]
#       builds them from this checkout, or with --git URL from there, and installs them in cargo's bin directory
#   install.sh ARCHIVE [--broker-only] [--root DIRECTORY]
#       installs an archive of `cargo xtask dist` in DIRECTORY/bin; the default is ~/.local, and /usr/local for root
# In an unpacked archive, it installs the programs of that archive.
# --edge builds the broker alone and without tiered storage. Options that select features, a target or a binary apply to
# the broker, and leave the worker out too.
set -euo pipefail
# Before 4.4, as on macOS, Bash takes an empty array for an unset variable.
((BASH_VERSINFO[0] * 100 + BASH_VERSINFO[1] >= 404)) || set +u
top=$(CDPATH='' cd "$(dirname "$0")/.." && pwd)

fail() {
    echo "error: $*" >&2
    exit 1
}

absolute() { if [[ "$1" = /* ]]; then echo "$1"; else echo "$PWD/${1#./}"; fi; }

archive=
root=
is_git=false
with_worker=true
# The first option that cannot apply to the worker.
broker_option=
options=()
# The options for `cargo build`. Both programs are one build unless an option needs `cargo install`.
build_options=()
is_one_build=true
while [ $# -gt 0 ]; do
    name=${1%%=*}
    words=("$1")
    case "$1" in
        --root | --git | --branch | --tag | --rev | --features | -F | --profile | --target | --target-dir | --jobs | -j | --bin | \
            --example | --config | --color | --message-format | --index | --registry | --version | --lockfile-path | -Z)
            [ $# -gt 1 ] || fail "$1 needs a value"
            words+=("$2")
            value=$2
            ;;
        *) value=${1#*=} ;;
    esac
    shift "${#words[@]}"
    case "$name" in
        -h | --help)
            sed -n '2,/^set /s/^# //p' "$0"
            exit
            ;;
        --broker-only | thalweg-broker) with_worker=false ;;
        --edge)
            with_worker=false
            # The profile of the shipped binary, for which the size limit holds.
            options+=(--no-default-features --profile edge)
            ;;
        --root)
            # The shell leaves the tilde in --root=~/DIRECTORY.
            [[ "$value/" != \~/* ]] || value=$HOME${value:1}
            [ -n "$value" ] || fail "--root needs a directory"
            root=$(absolute "$value")
            ;;
        --locked) ;;
        -*)
            options+=("${words[@]}")
            case "$name" in
                --git) is_git=true ;;
                --list) with_worker=false ;;
                --profile) [[ "$value" =~ ^(release|dev)$ ]] || broker_option=${broker_option:-$name} ;;
                --features | -F* | --all-features | --no-default-features | --target | --bin | --example | --examples)
                    broker_option=${broker_option:-$name}
                    ;;
            esac
            case "$name" in
                -f | --force) ;;
                -j* | --jobs | --offline | --frozen | -q | --quiet | -v | --verbose | --color | --timings) build_options+=("${words[@]}") ;;
                *) is_one_build=false ;;
            esac
            ;;
        *)
            [ -z "$archive" ] || fail "expected one archive, but got '$archive' and '${words[0]}'"
            [ -f "${words[0]}" ] || fail "'${words[0]}' is not a file; see $0 --help"
            archive=${words[0]}
            ;;
    esac
done

# Whether cargo is configured with an installation root or a target, which only `cargo install` follows.
cargo_settings_move_files() {
    [ -n "${CARGO_BUILD_TARGET:-}" ] ||
        grep -qsE '^\s*((install\.)?root|(build\.)?target)\s*=' "${CARGO_HOME:-$HOME/.cargo}"/config{,.toml} .cargo/config.toml
}

# `cargo install` resolves features for one package at a time, which compiles many libraries twice.
# Both of these builds select both packages, so the second reuses the libraries of the first.
build_both() {
    local build=(cargo build --locked --release --package thalweg-broker --package flow-worker "${build_options[@]}")
    root=${root:-${CARGO_INSTALL_ROOT:-${CARGO_HOME:-$HOME/.cargo}}}
    "${build[@]}" --bin thalweg
    install_programs "$CARGO_TARGET_DIR/release" thalweg
    register thalweg-broker thalweg

    announce_worker
    scripts/setup.sh wasm || echo "Continuing. Before you use Rust operators, run: rustup target add wasm32-wasip1" >&2
    scripts/flow.sh "${build[@]}" --bin thalweg-flow
    install_programs "$CARGO_TARGET_DIR/release" thalweg-flow
    register flow-worker thalweg-flow
}

# Says that the broker is installed, now and again after any later failure.
announce_worker() {
    echo "The broker is installed, and 'thalweg start' runs it. The worker is built next."
    trap '[ $? -eq 0 ] || echo "The broker stays installed, but the worker failed. Correct the error above, and run this command again." >&2' EXIT
}

# Adds a package and its program to cargo's list, so that `cargo install` can replace it and `cargo uninstall` can remove it.
register() {
    local list=$root/.crates.toml id
    id=$(cargo pkgid --package "$1")
    [ -s "$list" ] || echo '[v1]' >"$list"
    sed "/^\"$1 /d" "$list" >"$list.new"
    mv "$list.new" "$list"
    echo "\"$1 ${id##*@} (${id%#*})\" = [\"$2\"]" >>"$list"
}

install_from_source() {
    cd "$top"
    [ -f broker/Cargo.toml ] || fail "this script is not in a checkout: name an archive, or see $0 --help"
    if "$with_worker" && [ -n "$broker_option" ]; then
        echo "With $broker_option, only the broker is installed. scripts/flow.sh install installs thalweg-flow."
        with_worker=false
    fi
    # The worker's packages are installed now, so that sudo does not wait for a password in the middle of the build.
    ! "$with_worker" || scripts/setup.sh flow || echo "Continuing with the broker, which needs fewer packages." >&2
    scripts/setup.sh build
    CARGO_TARGET_DIR=$(absolute "${CARGO_TARGET_DIR:-target}")
    export CARGO_TARGET_DIR
    if "$with_worker" && "$is_one_build" && ! cargo_settings_move_files; then
        build_both
        return
    fi
    [ -z "$root" ] || options+=(--root "$root")
    local package=(--path broker)
    ! "$is_git" || package=(thalweg-broker)
    cargo install --locked "${package[@]}" "${options[@]}"
    "$with_worker" || return 0
    announce_worker
    scripts/flow.sh install "${options[@]}"
}

verify_checksum() {
    if [ ! -e "$archive.sha256" ]; then
        echo "There is no $archive.sha256, so the archive is not verified."
        return
    fi
    local expected actual
    # Tools differ in where they put the name of the file, and in their line ends.
    expected=$(grep -m 1 -owE '[0-9a-fA-F]{64}' <"$archive.sha256" | tr A-F a-f) || true
    actual=$(if command -v sha256sum >/dev/null; then sha256sum; else shasum -a 256; fi <"$archive")
    [ "${actual%% *}" = "$expected" ] || fail "$archive does not match the checksum in $archive.sha256; copy both again"
    echo "The checksum is correct."
}

# Installs the programs of the named archive, or else of the unpacked one that contains this script.
install_archive() {
    local option listing folder=$top programs=(thalweg)
    for option in "${options[@]}"; do
        [[ "$option" =~ ^(-f|--force)$ ]] || fail "an archive is already built, and takes only --root and --broker-only"
    done
    if [ -n "$archive" ]; then
        verify_checksum
        listing=$(tar -tzf - <"$archive" 2>/dev/null) || fail "$archive is not a complete .tar.gz file"
        folder=$(grep -m 1 -xE '[^/]+/thalweg' <<<"$listing") || fail "$archive is not an archive of 'cargo xtask dist': it has no thalweg"
        folder=${folder%/*}
    else
        listing=$(cd "$top" && printf '%s\n' ./thalweg*)
    fi
    if "$with_worker"; then
        if grep -qxE '[^/]+/thalweg-flow' <<<"$listing"; then
            programs+=(thalweg-flow)
        else
            echo "This archive contains only the broker."
        fi
    fi

    if [ -z "$root" ]; then
        if [ "$(id -u)" -eq 0 ]; then root=/usr/local; else root=$HOME/.local; fi
    fi
    install_programs "$folder" "${programs[@]}"
}

# install_programs DIRECTORY PROGRAM…: takes them from the directory, which is in the archive if one is named.
# It replaces nothing unless all of them start on this machine. It is a subshell, so that it has its own trap.
install_programs() (
    local program found programs=("${@:2}") bin=${root%/}/bin
    # Beside the destination, because a rename also replaces a running program, and /tmp may forbid execution.
    staging=$(mkdir -p "$bin" && mktemp -d "$bin/.thalweg-XXXXXX") || fail "cannot write to $bin; choose another directory with --root"
    trap 'rm -rf "$staging"' EXIT
    local sources=()
    for program in "${programs[@]}"; do sources+=("$1/$program"); done
    if [ -n "$archive" ]; then
        tar -xzf - -C "$staging" --no-same-owner --strip-components=1 -- "${sources[@]}" <"$archive"
    else
        cp "${sources[@]}" "$staging"
    fi
    for program in "${programs[@]}"; do
        [[ -f "$staging/$program" && ! -L "$staging/$program" ]] || fail "$program in the archive is not a regular file"
        # The shell would run an empty file successfully.
        [ -s "$staging/$program" ] || fail "$program is empty; unpack or copy the archive again"
        [ ! -d "$bin/$program" ] || fail "$bin/$program is a directory; move it, or choose another directory with --root"
        chmod 755 "$staging/$program"
        "$staging/$program" --version >/dev/null && continue
        [ "$program" != thalweg ] || fail "thalweg does not start on this machine ($(uname -m)); is the archive for another architecture?"
        fail "thalweg-flow does not start. It needs a glibc and a libstdc++ as new as where it was built. --broker-only leaves it out."
    done
    for program in "${programs[@]}"; do
        mv -f "$staging/$program" "$bin/$program"
        echo "Installed $("$bin/$program" --version) as $bin/$program"
    done

    if [[ ":$PATH:" != *":$bin:"* && ":$PATH:" != *":$bin/:"* ]]; then
        echo "$bin is not on PATH. Add it with: export PATH=\"$bin:\$PATH\""
        exit
    fi
    for program in "${programs[@]}"; do
        found=$(command -v "$program")
        [ "$found" -ef "$bin/$program" ] || echo "$found comes earlier on PATH, and hides the new $program."
    done
)

if [ -n "$archive" ] || [[ -f "$top/thalweg" && ! -e "$top/Cargo.toml" ]]; then
    install_archive
else
    install_from_source
fi
