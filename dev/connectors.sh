#!/usr/bin/env bash
# `connectors.sh install [NAME...]` installs third-party connectors for the tests in .setup/connectors/, by default all of them.
# `connectors.sh lock` resolves their dependencies again.
#
# Each third-party connector has its own virtual environment, because their dependencies conflict.
set -euo pipefail
cd "$(dirname "$0")/.."
uv=.setup/py/bin/uv
requirements=server-sim/tests/connectors/requirements
declare -A packages=(
    # Also provides `source-declarative-manifest`.
    [faker]=airbyte-source-faker==7.2.1
    # The last version whose dependencies can be installed.
    [file]=airbyte-source-file==0.5.39
    [github]=airbyte-source-github==2.7.1
    [ailake]=airbyte-destination-ailake==0.1.16
)
export UV_PYTHON_DOWNLOADS=never

if ! [ -x "$uv" ]; then
    [ -x .setup/py/bin/pip ] || python3 -m venv .setup/py
    .setup/py/bin/pip install -q 'uv>=0.9,<1'
fi

install() { # install NAME
    local folder=.setup/connectors/$1 wanted=$requirements/$1.txt
    cmp -s "$wanted" "$folder/installed.txt" && return
    rm -rf "$folder"
    # The Python versions that all of them support.
    "$uv" venv -q --python '>=3.10,<3.12' "$folder"
    "$uv" pip install -q --python "$folder" -r "$wanted"
    cp "$wanted" "$folder/installed.txt"
}

case ${1:-} in
install)
    shift
    [ $# -gt 0 ] || set -- "${!packages[@]}"
    for name in "$@"; do install "$name"; done
    ;;
lock)
    for name in "${!packages[@]}"; do
        echo "${packages[$name]}" | UV_CUSTOM_COMPILE_COMMAND='dev/connectors.sh lock' "$uv" pip compile -q --upgrade \
            --universal --python-version 3.10 --no-annotate -o "$requirements/$name.txt" - >/dev/null
    done
    ;;
*)
    echo "usage: dev/connectors.sh install [NAME...] | lock" >&2
    exit 2
    ;;
esac
