#!/usr/bin/env bash
# Prints `VERSION PROGRAM` for each supported CPython in PATH or pyenv, except for the version of python3:
# bindings-python/interpreters.sh [VERSION...]
set -euo pipefail
[ $# -gt 0 ] || set -- 3.{7..15}
default=$(python3 -c 'import sys; print("%d.%d" % sys.version_info[:2])')
for version in "$@"; do
    [ "$version" != "$default" ] || continue
    for candidate in "python$version" "${PYENV_ROOT:-$HOME/.pyenv}/versions/$version".*[0-9]/bin/python3; do
        if "$candidate" -c 'import ensurepip, venv' 2>/dev/null; then
            echo "$version $candidate"
            break
        fi
    done
done
