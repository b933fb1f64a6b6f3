#!/usr/bin/env bash
# Checks the types of the package: mypy --strict and pyright over its sources, stubtest against the built module, which must be
# installed in the environment of the given interpreter (3.9 or newer). mypy also checks examples/python. Both checkers must accept
# the uses, and find the mistakes, in tests/type_checks.
# Ends with `typing: N passed, N failed`.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1
python=${1:-.setup/python/bin/python}
if [ ! -x .setup/types/bin/mypy ] || [ ! -x .setup/types/bin/pyright ] || [ ! -x .setup/types/bin/pytest ] ||
    ! .setup/types/bin/python -c 'import fastapi, httpx, opentelemetry.sdk' 2>/dev/null; then
    python3 -m venv .setup/types
    .setup/types/bin/pip install -q --disable-pip-version-check --no-compile 'mypy>=1.20,<2' 'pyright>=1.1.400,<2' 'pytest>=8' \
        opentelemetry-sdk fastapi httpx || exit 1
fi
passed=0
failed=0
check() { # check NAME COMMAND...
    local name=$1 began=${EPOCHREALTIME/./} took
    shift
    if "$@"; then passed=$((passed + 1)); else failed=$((failed + 1)); fi
    took=$((${EPOCHREALTIME/./} - began))
    [ -z "${HSTREAM_TEST_TIMES:-}" ] ||
        printf '%d.%03d\tpython\ttypes: %s\n' $((took / 1000000)) $((took / 1000 % 1000)) "$name" >>"$HSTREAM_TEST_TIMES"
}

site=$("$python" -c 'import os, hstreamdb; print(os.path.dirname(os.path.dirname(hstreamdb.__file__)))') || exit 1
config=$PWD/bindings-python/pyproject.toml
sources=$PWD/bindings-python/python
types=$PWD/.setup/types/bin
check mypy env MYPYPATH="$sources" "$types/mypy" --config-file "$config" -p hstreamdb
check examples env MYPYPATH="$sources" "$types/mypy" --config-file "$config" examples/python
check pyright "$types/pyright" --project "$config" "$sources/hstreamdb"
check mypy-uses env MYPYPATH="$sources" "$types/mypy" --config-file "$config" bindings-python/tests/type_checks
check pyright-uses env PYTHONPATH="$sources" "$types/pyright" --project "$config" --pythonpath "$types/python" \
    bindings-python/tests/type_checks
# Run from another folder, so that the installed package is checked and not the sources.
check stubtest env -C / PYTHONPATH="$site" "$types/stubtest" hstreamdb --mypy-config-file "$config" \
    --allowlist "$PWD/bindings-python/tests/stubtest-allowed.txt"
echo "typing: $passed passed, $failed failed"
[ "$failed" = 0 ]
