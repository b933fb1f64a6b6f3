# shellcheck shell=bash
# Runs the suites of dev/test.sh, and reports their counts and times.

scratch=$(mktemp -d)
in_memory=""
# `timeout` passes the signal on to all that it has started.
trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$scratch" $in_memory' EXIT
trap 'exit 130' INT TERM
logs=target/test-logs/${1:-}
mkdir -p "$logs"
# Every suite adds a line for each of its tests: seconds, suite, name.
export HSTREAM_TEST_TIMES=$PWD/$logs/times.tsv
: >"$HSTREAM_TEST_TIMES"
touch "$scratch/counts"
suite_timeout=30m

# timed NAME COMMAND...: records the wall, user and system seconds of a command.
timed() {
    local TIMEFORMAT="%R %U %S $1"
    shift
    { time "$@" 2>&3 3>&-; } 3>&2 2>>"$scratch/times"
}

# count NAME PASSED FAILED SKIPPED
count() {
    echo "$*" >>"$scratch/counts"
}

# logged LOG COMMAND...: writes the output of a command to a file. Not a pipe: a process that outlives its suite would keep it open.
logged() {
    local log=$1
    shift
    # In the background, where a shell lets programs ignore Ctrl-C; some tests are about it.
    env --default-signal=INT timeout --kill-after=30 "$suite_timeout" "$@" >"$log" 2>&1 &
    wait "$!"
}

# suite NAME COMMAND...: adds up the lines `WHAT: P passed, F failed[, S skipped]` and cargo's `test result:` of the output. They begin
# at the left: cargo-nextest indents its summary and what a failed test has printed. A suite that crashes, times out or reports no test
# counts as one failure. Only a failed suite shows its output, because tests provoke errors on purpose.
suite() {
    local name=$1 log=$logs/$1.log status passed failed skipped
    shift
    printf '\n== %s (output in %s)\n' "$name" "$log"
    timed "$name" logged "$log" "$@"
    status=$?
    [ "$status" != 124 ] || echo "$name: not done after $suite_timeout" >>"$log"
    read -r passed failed skipped < <(sed -nE \
        -e 's/^[a-zA-Z][^:]*: ([0-9]+) passed, ([0-9]+) failed(, ([0-9]+) skipped)?$/\1 \2 \4/p' \
        -e 's/^test result: [a-zA-Z]+\. ([0-9]+) passed; ([0-9]+) failed; ([0-9]+) ignored.*/\1 \2 \3/p' "$log" |
        awk '{ p += $1; f += $2; s += $3 } END { print p + 0, f + 0, s + 0 }')
    [ "$status" = 0 ] || [ "$failed" -gt 0 ] || failed=1
    [ "$((passed + failed + skipped))" -gt 0 ] || failed=1
    [ "$failed" = 0 ] || cat "$log"
    echo "$name: $passed passed, $failed failed, $skipped skipped"
    count "$name" "$passed" "$failed" "$skipped"
}

# The tests write gigabytes with many syncs, so their time would depend on the disk.
# `make test-all` uses the disk, and so does any command if TMPDIR is set or /dev/shm is small.
keep_temporary_files_in_memory() {
    local free
    free=$(findmnt --noheadings --bytes --output AVAIL --options nonoexec --mountpoint /dev/shm | tail -n 1)
    if [ -n "${TMPDIR:-}" ] || [ "${free:-0}" -lt $((8 << 30)) ]; then return; fi
    in_memory=$(mktemp -d /dev/shm/XXXX)
    # PostgreSQL runs as another user if the tests run as root.
    chmod 1777 "$in_memory"
    export TMPDIR=$in_memory
}

# beside FUNCTION: starts work that gets only the processor time that the suites leave unused. So its results must not depend on
# the real clock. Call `wait_for_work_beside` before the report.
beside() {
    (
        trap 'kill $(jobs -p) 2>/dev/null' EXIT
        suite_timeout=90m
        chrt --idle --pid 0 "$BASHPID"
        "$1"
        # The shell would add the processor time of this process to the suite during which it ends.
        until [ -f "$scratch/last-suite-ended" ]; do sleep 1; done
    ) >"$scratch/beside" 2>&1 &
}

wait_for_work_beside() {
    touch "$scratch/last-suite-ended"
    wait
    if [ -f "$scratch/beside" ]; then cat "$scratch/beside"; fi
    rm -f "$scratch/beside" "$scratch/last-suite-ended"
}

# Prints the summary, and fails if a test has failed.
report() {
    local name failed
    printf '\n  Wall s   CPU s\n'
    awk -v wall="$SECONDS" '{ printf "%8d %7d  %s\n", $1, $2 + $3, $4; cpu += $2 + $3 }
        END { printf "%8d %7d  the whole run\n", wall, cpu }' "$scratch/times"
    printf '\nThe slowest tests\n'
    sort -rn "$HSTREAM_TEST_TIMES" | awk -F'\t' 'NR <= 10 { printf "%8.1f s  %s: %s\n", $1, $2, $3 }'
    # A CI service may keep only the end of the output.
    while read -r name _ failed _; do
        if [ "$failed" = 0 ] || [ ! -f "$logs/$name.log" ]; then continue; fi
        printf '\nThe last lines of %s\n' "$name"
        tail -n 30 "$logs/$name.log" | cut -c 1-500
    done <"$scratch/counts"
    printf '\nHSTREAM_TEST_SEED=%s\n' "$HSTREAM_TEST_SEED"
    awk '$3 { print "Failures in the suite " $1 } { p += $2; f += $3; s += $4 }
        END { printf "%d passed, %d failed, %d skipped\n", p, f, s; exit f > 0 }' "$scratch/counts"
}
