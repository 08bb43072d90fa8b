# shellcheck shell=bash
# Sourced by the scripts that lay out and build the images, which change to the checkout's root first.

# The files of this machine that an image has got.
borrowed=()

# borrow FILE ROOT [PATH]: copies a file of this machine, by default to the same path.
borrow() {
    install -D -m 755 "$1" "$2${3:-$1}"
    borrowed+=("$1")
}

# add_libraries PROGRAM ROOT: a static program has none.
add_libraries() {
    local libraries library
    libraries=$(ldd "$1" 2>/dev/null) || return 0
    if grep 'not found' <<<"$libraries" >&2; then
        echo "$1 needs libraries that this machine lacks." >&2
        return 1
    fi
    for library in $(grep -o '/[^ ]*' <<<"$libraries"); do
        borrow "$library" "$2"
    done
}

# add_certificates ROOT: Mozilla's root certificates, without any that were added to this machine.
add_certificates() {
    mkdir -p "$1/etc/ssl/certs"
    awk 1 /usr/share/ca-certificates/mozilla/*.crt >"$1/etc/ssl/certs/ca-certificates.crt"
    borrowed+=(/usr/share/ca-certificates/mozilla)
}

# add_licenses PROGRAM ROOT: the project's license, the notices that came with the program, and those of all that was borrowed.
add_licenses() {
    local notices=${1%/*}/THIRD-PARTY-LICENSES.txt documents=$2/usr/share/doc packages package
    install -D -m 644 -t "$documents/thalweg" LICENSE
    [ ! -f "$notices" ] || install -m 644 -t "$documents/thalweg" "$notices"
    # dpkg knows a file either with or without /usr, and fails for the other spelling.
    local paths=("${borrowed[@]#/usr}")
    packages=$(dpkg-query --search "${paths[@]}" "${paths[@]/#//usr}" 2>/dev/null | sed '/^diversion/d; s/: .*//' | sort -u) || true
    for package in $packages; do
        dpkg-query --show --showformat '${Package} from the source package ${source:Package} ${source:Version}\n' "$package" >>"$documents/packages.txt"
        package=${package%:*}
        [ ! -f "/usr/share/doc/$package/copyright" ] || install -D -m 644 -t "$documents/$package" "/usr/share/doc/$package/copyright"
    done
    [ ! -d /usr/share/common-licenses ] || cp -a /usr/share/common-licenses "$2/usr/share/"
    borrowed=()
}

# build_image DOCKERFILE DIRECTORY OPTION…: DIRECTORY/rootfs replaces the stage that compiles, so any builder will do, and pulls nothing.
build_image() {
    { printf 'FROM scratch AS files\nCOPY rootfs /rootfs\n' && sed -n '/^FROM scratch/,$p' "$1"; } >"$2/Dockerfile"
    DOCKER_BUILDKIT="${DOCKER_BUILDKIT:-0}" docker build "${@:3}" "$2" >"$2.log" 2>&1 || {
        cat "$2.log" >&2
        return 1
    }
}
