#!/usr/bin/env bash
# Installs the system packages for the given needs, such as `cc python erlang`. dev/setup.sh knows the needs of each command.
# One message names all that is missing, before sudo is used. This script must work with bash 3.2 and the BSD tools of macOS.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH=$PATH:/usr/sbin

# The column of the package names below.
if [ "$(uname -s)" = Darwin ]; then
    column=3 installer="brew install"
elif command -v apt-get >/dev/null; then
    column=1 installer="sudo apt-get install --no-install-recommends"
elif command -v dnf >/dev/null; then
    column=2 installer="sudo dnf install"
else
    column=1 installer="your package manager's equivalents of the Debian packages"
fi
packages="" toolchains=""

has() { command -v "$1" >/dev/null; }

missing() { # missing DEBIAN [FEDORA HOMEBREW]
    local name=${!column:-$1}
    case "$packages " in *" $name "*) ;; *) packages="$packages $name" ;; esac
}

# For what the system's packages often have in too old a version.
missing_toolchain() { [[ $toolchains = *"$1"* ]] || toolchains="$toolchains  $1"$'\n'; }

at_least() { # at_least VERSION COMMAND: compares with the first version that `COMMAND --version` prints.
    local found
    found=$("$2" --version 2>/dev/null | grep -oE '[0-9]+\.[0-9]+' | head -n 1)
    [ -n "$found" ] && [ "$(printf '%s\n%s\n' "$1" "$found" | sort -t. -k1,1n -k2,2n | head -n 1)" = "$1" ]
}

has_erlang_file() { # has_erlang_file APPLICATION PATH
    : "${erlang_lib:=$(erl -noshell -eval 'io:put_chars(code:lib_dir()), halt().' 2>/dev/null)}"
    compgen -G "$erlang_lib/$1-*/$2" >/dev/null
}

for need in "$@"; do
    case $need in
    rust) at_least 1.91 rustc || missing_toolchain "Rust 1.91 or later, with rustup" ;;
    node) { at_least 20.17 node && has npm; } || missing_toolchain "Node.js 20.17 or later, with npm" ;;
    python)
        ! has python3 || at_least 3.10 python3 || missing_toolchain "Python 3.10 or later, as python3"
        python3 -c 'import ensurepip, venv' 2>/dev/null || missing python3-venv python3 python
        ;;
    python-*) at_least "${need#python-}" python3 || missing_toolchain "Python ${need#python-} or later, as python3" ;;
    cc)
        if [ "$(uname -s)" = Darwin ]; then
            has cc || missing_toolchain "a C compiler, with: xcode-select --install"
        else
            has cc || missing build-essential gcc
        fi
        ;;
    erlang) has_erlang_file compiler ebin/compiler.app || missing erlang-base erlang-compiler erlang ;;
    erlang-headers) has_erlang_file eunit include/eunit.hrl || missing erlang-dev erlang-eunit erlang ;;
    erlang-*) has_erlang_file "${need#erlang-}" 'ebin/*.app' || missing "${need//_/-}" "$need" erlang ;;
    kill) type -P kill >/dev/null || missing procps util-linux ;;
    ps) has ps || missing procps procps-ng ;;
    ip) has ip || missing iproute2 iproute ;;
    postgres) has postgres || compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || missing postgresql "postgresql-server postgresql-contrib" ;;
    # With apt-get, dev/test-servers.sh unpacks these, because installing them starts a service.
    pgbouncer | nginx) has "$need" || has apt-get || missing "$need" ;;
    shellcheck) has shellcheck || missing shellcheck ShellCheck ;;
    *) has "$need" || missing "$need" ;;
    esac
done
[ -n "$packages$toolchains" ] || exit 0

printf 'setup: this command needs software that is not installed:\n%s' "$toolchains" >&2
[ -z "$packages" ] || echo "  $installer$packages" >&2
sudo=""
[ "$(id -u)" = 0 ] || sudo=sudo
if [ -n "$toolchains" ] || ! has apt-get || ! has "${sudo:-true}"; then
    echo "setup: install it, and run the command again" >&2
    exit 1
fi

echo "setup: installing it now" >&2
trap 'echo "setup: that failed; have the packages above installed, and run the command again" >&2' ERR
$sudo dev/apt.sh update -q
case $packages in
*postgresql*)
    # Debian's package would also create a database and start a server for it at every boot.
    no_database=/etc/postgresql-common/createcluster.d/hstream-setup.conf
    $sudo mkdir -p "${no_database%/*}"
    trap '$sudo rm -f "$no_database"' EXIT
    echo 'create_main_cluster = off' | $sudo tee "$no_database" >/dev/null
    ;;
esac
# shellcheck disable=SC2086
$sudo dev/apt.sh install -q -y --no-install-recommends $packages
