#!/usr/bin/env bash
# Runs the tests against real servers, and ends with `python: N passed, N failed, N skipped`. Builds and installs nothing: see install.sh.
#
#   bindings-python/test.sh                      tests/test_*.py
#   bindings-python/test.sh system               tests/system, and a short run on Python 3.7
#   HSTREAM_TEST_ALL=1 bindings-python/test.sh   both folders, and the first one on every installed Python version
set -euo pipefail
cd "$(dirname "$0")/.."
tests=bindings-python/tests
python=.setup/python/bin/python

case ${1:-}:${HSTREAM_TEST_ALL:+all} in
:) runs=("$python" "$tests"/test_*.py) ;;
system:*)
    runs=("$python" "$tests"/system/test_*.py)
    if [ -n "$(bindings-python/interpreters.sh 3.7)" ]; then
        runs+=(.setup/python-3.7/bin/python "$tests"/system/test_imports.py "$tests"/test_{coroutine_functions,extras,records}.py)
    else
        runs+=(--skipped "Python 3.7 is not installed")
    fi
    ;;
:all)
    runs=("$python" "$tests"/system/test_*.py "$tests"/test_*.py)
    while read -r version _; do
        runs+=(".setup/python-$version/bin/python" "$tests"/test_*.py)
        [ "$version" != 3.7 ] || runs+=("$tests"/system/test_imports.py)
    done < <(bindings-python/interpreters.sh)
    ;;
*)
    echo "usage: bindings-python/test.sh [system]" >&2
    exit 2
    ;;
esac
exec python3 "$tests/parallel.py" python "$tests" "${runs[@]}"
