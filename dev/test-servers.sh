#!/usr/bin/env bash
# Installs servers for the tests into .setup/: dev/test-servers.sh pgbouncer|nginx|mariadb|mysql|postgresql|minio...
#
# Debian's packages are only unpacked, because installing them starts a service. The others come from conda-forge.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/database-versions.sh
source dev/database-versions.sh
setup=$PWD/.setup
mkdir -p "$setup/bin"

fail() {
    printf 'setup: %s\n' "$*" >&2
    exit 1
}

# unpack NAME PACKAGE...: unpacks the packages, and those of their dependencies that are missing, into .setup/NAME.
unpack() {
    local folder=$setup/$1 libraries package
    shift
    command -v apt-get >/dev/null || fail "$1 is missing, and there is no apt-get; install it with your package manager"
    if ! apt-cache show "$1" >/dev/null 2>&1; then
        [ "$(id -u)" = 0 ] || fail "apt does not know the package $1; run: sudo apt-get update"
        dev/apt.sh update -q
    fi
    libraries=$(apt-get install -s --no-install-recommends "$@" | sed -nE 's/^Inst (lib[^ ]+) .*/\1/p' | grep -v -- '-perl$' || true)
    rm -rf "$folder"
    mkdir -p "$folder"
    # shellcheck disable=SC2086
    (cd "$folder" && apt-get download -qq "$@" $libraries 2>&1 | { grep -v unsandboxed || true; })
    for package in "$folder"/*.deb; do
        dpkg-deb -x "$package" "$folder"
        rm "$package"
    done
}

# launcher NAME PROGRAM: writes .setup/bin/<program>, which runs an unpacked program with the unpacked libraries.
launcher() {
    local folder=$setup/$1 file=$setup/bin/${2##*/}
    printf '#!/bin/sh\nLD_LIBRARY_PATH="%s" exec "%s" "$@"\n' "$folder/usr/lib/$(uname -m)-linux-gnu" "$folder/$2" >"$file"
    chmod +x "$file"
}

conda() { # conda NAME PACKAGE...
    local name=$1
    shift
    command -v micromamba >/dev/null || fail "$name comes from conda-forge; install micromamba"
    micromamba create -q -y -p "$setup/$name" -c conda-forge --override-channels "$@" >/dev/null
}

is_installed() {
    PATH=$PATH:/usr/sbin:$setup/bin command -v "$1" >/dev/null
}

for server in "$@"; do
    case $server in
    pgbouncer)
        is_installed pgbouncer && continue
        unpack pgbouncer pgbouncer
        launcher pgbouncer usr/sbin/pgbouncer
        ;;
    nginx)
        is_installed nginx && continue
        unpack nginx nginx
        launcher nginx usr/sbin/nginx
        ;;
    mariadb)
        [ -x "$setup/bin/mariadbd" ] && continue
        unpack mariadb mariadb-server-core mariadb-client-core
        launcher mariadb usr/bin/mariadb
        launcher mariadb usr/sbin/mariadbd
        ;;
    mysql)
        for version in "$oldest_mysql" "$newest_mysql"; do
            [ -x "$setup/mysql-$version/bin/mysqld" ] || conda "mysql-$version" "mysql-server=$version" "mysql-client=$version"
        done
        ln -sf "$setup/mysql-$newest_mysql/bin/mysqld" "$setup/bin/"
        ;;
    postgresql)
        for version in "$oldest_postgresql" "$newest_postgresql"; do
            [ -x "$setup/postgresql-$version/bin/postgres" ] || conda "postgresql-$version" "postgresql=$version"
        done
        ;;
    minio)
        is_installed minio && continue
        conda minio minio-server
        ln -sf "$setup/minio/bin/minio" "$setup/bin/"
        ;;
    *) fail "there is no test server $server" ;;
    esac
done
