#!/usr/bin/env bash
# Builds the wheel, installs it for the CPythons found (PATH and pyenv, 3.7 and newer) and runs the tests there against a
# real server; checks the types and the ABI with the first one. Ends with `python: N passed, N failed`.
#
# The default interpreter and the oldest one run all tests, the newest one those that depend on the interpreter.
# HSTREAM_TEST_ALL=1 runs all tests with every version; PYTHONS="python3 /path/python3.9" chooses the interpreters.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1
# Tests that depend on the interpreter: event loops, threads, signals, forks, exit and value conversion.
of_the_interpreter="test_edges test_interruptions test_models test_native_values test_outcomes test_process test_queries test_records test_scheduling test_structured test_sync test_values"

broken() {
    echo "bindings-python/test.sh: $1" >&2
    echo "python: 0 passed, 1 failed"
    exit 1
}

dev/build.sh -q -p hstream-server || broken "the server does not build"
bindings-python/wheel.sh || broken "the wheel does not build"
export HSTREAM_SERVER_BINARY="$PWD/target/debug/hstream-server"

# The default one first, then from the oldest to the newest.
candidates() {
    local candidate
    if [ -n "${PYTHONS:-}" ]; then
        # shellcheck disable=SC2086
        printf '%s\n' $PYTHONS
        return
    fi
    echo python3
    for minor in 7 8 9 10 11 12 13; do
        for candidate in "python3.$minor" "${PYENV_ROOT:-$HOME/.pyenv}"/versions/3."$minor".*/bin/python3; do
            if "$candidate" -c 'import ensurepip, venv' 2>/dev/null; then
                echo "$candidate"
                break
            fi
        done
    done | if [ -n "${HSTREAM_TEST_ALL:-}" ]; then cat; else sed -n '1p;$p'; fi
}

# install PYTHON ENVIRONMENT EXTRA...: installs the wheel and optional packages. Tests skip the missing ones.
install() {
    local python=$1 environment=$2 extra
    shift 2
    if [ "$("$environment/bin/python" --version 2>&1)" != "$("$python" --version 2>&1)" ]; then
        rm -rf "$environment"
        "$python" -m venv "$environment" || return 1
    fi
    "$environment/bin/python" -m pip install -q --disable-pip-version-check --no-index --force-reinstall \
        .setup/wheel/hstreamdb-*.whl || return 1
    for extra in "$@"; do
        "$environment/bin/python" -m pip install -q --disable-pip-version-check --no-compile --only-binary :all: "$extra" 2>/dev/null ||
            echo "no $extra for this version"
    done
}

# One interpreter per version, as many at a time as there are processors; the output of each stays together.
logs=$(mktemp -d)
trap 'rm -rf "$logs"' EXIT
versions=()
while read -r python; do
    version=$("$python" -c 'import sys; print("%d.%d" % sys.version_info[:2])') || broken "$python does not run"
    case " ${versions[*]} " in *" $version "*) continue ;; esac
    versions+=("$version")
    extras=(uvloop)
    modules=""
    case ${#versions[@]} in
    1) extras+=(pydantic msgspec protobuf opentelemetry-sdk pandas pyarrow polars duckdb flask fastapi httpx uvicorn) ;;
    2) extras+=(pydantic protobuf opentelemetry-sdk) ;;
    *) [ -n "${HSTREAM_TEST_ALL:-}" ] || modules=$of_the_interpreter ;;
    esac
    [ "$(jobs -rp | wc -l)" -lt "$(nproc)" ] || wait -n
    {
        echo "== Python $version${modules:+: $modules}"
        environment=.setup/python-$version
        install "$python" "$environment" "${extras[@]}" || exit 1
        # shellcheck disable=SC2086
        timeout 600 "$environment/bin/python" -X faulthandler bindings-python/tests $modules || echo "it ended with status $?"
        if [ "${#versions[@]}" = 1 ]; then
            bindings-python/types.sh "$environment/bin/python" || echo "it ended with status $?"
            bindings-python/abi.sh .setup/wheel/hstreamdb-*.whl || echo "it ended with status $?"
        fi
    } >"$logs/$version" 2>&1 </dev/null &
done < <(candidates)
wait

passed=0
failed=0
for version in "${versions[@]}"; do
    # The counts of its parts would otherwise be added twice.
    sed '/^typing: /d' "$logs/$version"
    read -r good bad < <(sed -nE 's/^tests: ([0-9]+) good, ([0-9]+) bad$/\1 \2/p; s/^typing: ([0-9]+) passed, ([0-9]+) failed$/\1 \2/p' \
        "$logs/$version" | awk '{ good += $1; bad += $2 } END { print good + 0, bad + 0 }')
    # A run also fails if it printed no count, or exited with an error despite counting no failures.
    if ! grep -q '^tests: ' "$logs/$version" || { grep -q '^it ended with status' "$logs/$version" && [ "$bad" = 0 ]; }; then
        bad=$((bad + 1))
    fi
    passed=$((passed + good))
    failed=$((failed + bad))
done

[ "$((passed + failed))" -gt 0 ] || failed=1
echo "python: $passed passed, $failed failed"
[ "$failed" = 0 ]
