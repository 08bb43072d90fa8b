#!/usr/bin/env bash
# Runs a throwaway MySQL or MariaDB on loopback, for tests and benchmarks. The user `root` needs no password.
#   mysql.sh mysql|mariadb DIRECTORY PORT [OPTION…]   creates the data in DIRECTORY unless it is there; options go to the server
#   mysql.sh client PORT [OPTION…]                    runs a client, which prints rows with tabs between their values
# `setup.sh mysql` installs them. MYSQL_BIN names the directory with the programs of another version of MySQL.
set -euo pipefail
PATH="$PATH:/usr/sbin"
cache="${XDG_CACHE_HOME:-$HOME/.cache}/thalweg"
if [ "$1" = client ]; then
    exec mariadb --no-defaults -h 127.0.0.1 -P "$2" -u root --default-character-set=utf8mb4 -BNr "${@:3}"
fi

require_server() {
    command -v "$server" >/dev/null && return
    echo "$server is missing; scripts/setup.sh mysql installs it" >&2
    exit 1
}

# create_data COMMAND…: it takes seconds, so its result is kept for the next server of that version.
create_data() (
    empty="$cache/mysql-data-$("$server" --no-defaults --version | cksum | cut -d ' ' -f 1).tar"
    exec 9>"$empty.lock"
    flock 9
    [ ! -e "$empty" ] || exec tar -xf "$empty"
    "$@"
    # auto.cnf holds the server's UUID.
    tar -cf "$empty.new" --exclude auto.cnf data
    mv "$empty.new" "$empty"
)

mkdir -p "$2" "$cache"
cd "$2"
options=(--no-defaults --datadir="$PWD/data" --tmpdir="$PWD" --user="$(id -un)" --performance-schema=OFF
    --innodb-flush-log-at-trx-commit=2 --innodb-doublewrite=0 --innodb-use-native-aio=0 --sync-binlog=0)
case "$1" in
    mysql)
        server="${MYSQL_BIN:-$cache/mysqld/bin}/mysqld"
        require_server
        options+=(--loose-mysqlx=OFF --innodb-flush-method=nosync --loose-innodb-redo-log-capacity=32M --loose-innodb-log-writer-threads=OFF)
        [ -d data ] || create_data "$server" "${options[@]}" --initialize-insecure
        options+=(--gtid-mode=ON --enforce-gtid-consistency=ON)
        ;;
    mariadb)
        server=mariadbd
        require_server
        options+=(--innodb-log-file-size=16M)
        [ -d data ] || create_data mariadb-install-db "${options[@]}" --auth-root-authentication-method=normal --skip-test-db >/dev/null
        options+=(--binlog-format=ROW --character-set-server=utf8mb4)
        ;;
    *)
        sed -n '2,/^set /s/^# //p' "$0" >&2
        exit 2
        ;;
esac
exec "$server" "${options[@]}" --bind-address=127.0.0.1 --port="$3" --socket= --server-id="$3" --log-bin=binlog "${@:4}"
