#!/usr/bin/env bash
# Runs a throwaway PostgreSQL on loopback, for tests, examples and benchmarks. The user `postgres` needs no password.
#   postgres.sh DIRECTORY PORT [OPTION…]   creates the database in DIRECTORY unless it is there; options go to the server
# POSTGRES_BIN names the directory with the programs of another version than the newest installed.
set -euo pipefail
for directory in /usr/lib/postgresql/*/bin; do
    PATH="$directory:$PATH"
done
PATH="${POSTGRES_BIN:+$POSTGRES_BIN:}$PATH"
mkdir -p "$1"
cd "$1"
as_user=()
if [ "$(id -u)" -eq 0 ]; then
    # PostgreSQL refuses to run as root.
    chmod o+x ..
    chown -R nobody .
    as_user=(setpriv --reuid nobody --regid "$(id -g nobody)" --clear-groups)
fi

# initdb takes a second, so its result is kept for the next server of that version and time zone.
# Those servers share their system identifier.
create_data() {
    local initdb=(initdb -D data -U postgres -A trust -E UTF8 --no-locale --no-sync)
    local cache=${XDG_CACHE_HOME:-~/.cache}/thalweg key empty
    key="$(command -v postgres) $(postgres --version) ${initdb[*]} ${TZ:-} $(readlink -m /etc/localtime)"
    empty=$cache/postgres-data-$(cksum <<<"$key" | cut -d ' ' -f 1).tar
    if [ -r "$empty" ]; then
        "${as_user[@]}" tar -xf - <"$empty"
        return
    fi
    "${as_user[@]}" "${initdb[@]}" >/dev/null
    # The server also runs without a writable cache.
    { mkdir -p "$cache" && tar -cf "$empty.$$" data && mv "$empty.$$" "$empty" || rm -f "$empty.$$"; } 2>/dev/null || true
}

[ -e data/PG_VERSION ] || create_data
exec "${as_user[@]}" postgres -D data -h 127.0.0.1 -p "$2" -k '' -c wal_level=logical -c fsync=off "${@:3}"
