#!/usr/bin/env bash
# Builds the application in _build/default/lib, where rebar3 would put it: install.sh [demo|test|test-system|test-all]
#
# The test commands also get the compiled tests, in _build/tests. Only test-all needs rebar3.
set -euo pipefail
unset CDPATH
cd "$(dirname "$0")"
command=${1:-demo}
case $command in
demo | test | test-system) ;;
test-all) ../dev/rebar3.sh ;;
*)
    echo "usage: bindings-erlang/install.sh [demo|test|test-system|test-all]" >&2
    exit 2
    ;;
esac
sources=$PWD/hstreamdb_erl
application=_build/default/lib/hstreamdb_erl
release=$(erl -noshell -eval 'io:put_chars(erlang:system_info(version)), halt().')

# compile FOLDER FILE...: compiles the modules into an empty folder, unless it already holds the result.
compile() {
    local folder=$1 digest file modules=()
    shift
    digest="$release $(cksum install.sh "$sources"/include/* "$@" | cksum)"
    [ "$(cat "$folder/.digest" 2>/dev/null)" != "$digest" ] || return 0
    for file in "$@"; do
        case $file in *.erl) modules+=("$file") ;; esac
    done
    rm -rf "$folder"
    mkdir -p "$folder"
    erlc +debug_info -I "$sources/include" -pa "$application/ebin" -o "$folder" "${modules[@]}"
    echo "$digest" >"$folder/.digest"
}

HSTREAMDB_PROFILE=${HSTREAMDB_PROFILE:-dev} sh hstreamdb_erl/build.sh
# A behaviour must be compiled before its modules.
compile "$application/ebin" "$sources"/src/hstreamdb*.[eh]rl "$sources"/src/Elixir*.erl
for part in include priv src; do
    ln -sfn "../../../../hstreamdb_erl/$part" "$application/$part"
done
names=$(cd "$application/ebin" && printf "'%s'\n" *.beam | sed 's/\.beam//' | paste -sd , -)
sed "s/{modules, \[\]}/{modules, [$names]}/" "$sources/src/hstreamdb_erl.app.src" >"$application/ebin/hstreamdb_erl.app"
[ "$command" = demo ] || compile _build/tests "$sources"/test/*.[eh]rl "$sources"/test/system/*.erl
