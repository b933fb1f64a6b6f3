#!/usr/bin/env bash
# Tests the application as a dependency: by path and as a package, with the library at HSTREAMDB_NIF_PATH.
# dev/manual tests a git dependency, which also builds the library.
set -euo pipefail
cd "$(dirname "$0")"
here=$PWD
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Creates a project with the dependency $1.
project() {
    rm -rf "$work/project"
    mkdir -p "$work/project/src" "$work/project/_checkouts"
    cd "$work/project"
    echo "{deps, [$1]}." >rebar.config
    echo '{application, project, [{description, ""}, {vsn, "1"}, {applications, [kernel, stdlib, hstreamdb_erl]}]}.' >src/project.app.src
}

# Checks that the library loads and the application starts.
runs() {
    rebar3 compile >"$work/log" 2>&1 || {
        cat "$work/log"
        exit 1
    }
    erl -noshell -pa "$(dirname "$(find _build -name hstreamdb_nif.beam | head -n 1)")" -eval '
        {ok, _} = application:ensure_all_started(hstreamdb_erl),
        true = is_binary(hstreamdb:version()),
        halt().'
}

# Simulates the system $1 on the architecture $2, with a fake compiler that writes that platform's files.
pretend() {
    mkdir -p "$work/pretended"
    echo "case \$1 in -s) echo $1 ;; -m) echo $2 ;; esac" >"$work/pretended/uname"
    cat >"$work/pretended/cargo" <<-END
		case \$1 in
		build) mkdir -p "$work/built/quick" && echo "for $1" >"$work/built/quick/libhstreamdb_nif.dylib" ;;
		metadata) echo '{"target_directory":"$work/built","version":1}' ;;
		esac
	END
    chmod +x "$work/pretended"/*
}

# The parent folder also works as the application, because existing projects link to it.
for folder in "$here/hstreamdb_erl" "$here"; do
    project hstreamdb_erl
    ln -s "$folder" _checkouts/hstreamdb_erl
    runs
done
echo "by path: ok"

"$here/package.sh" "" "" "$work/dist" >/dev/null
project hstreamdb_erl
# rebar3's own Hex code checks the format and the checksum. A debug library exceeds its size limit, which
# dev/release/contents.py checks for a release.
erl -noshell -eval '
    [Package] = init:get_plain_arguments(),
    {ok, Sections} = escript:extract(os:find_executable("rebar3"), []),
    {ok, Files} = zip:unzip(proplists:get_value(archive, Sections), [memory]),
    [{module, _} = code:load_binary(list_to_atom(Module), Name, Beam)
     || {Name, Beam} <- Files, filename:extension(Name) =:= ".beam", "r3_" ++ _ = Module <- [filename:basename(Name, ".beam")]],
    {ok, Tarball} = file:read_file(Package),
    Limits = #{tarball_max_size => byte_size(Tarball), tarball_max_uncompressed_size => 1 bsl 30},
    {ok, #{metadata := #{<<"app">> := <<"hstreamdb_erl">>}}} = r3_hex_tarball:unpack(Tarball, "_checkouts/hstreamdb_erl", Limits),
    halt().' -extra "$work"/dist/*.tar
(
    # The package needs neither Rust nor the repository.
    unset HSTREAMDB_NIF_PATH
    # A later compiler may emit new warnings.
    echo 'unused() -> ok.' >>_checkouts/hstreamdb_erl/src/hstreamdb_app.erl
    runs
    pretend Darwin arm64
    if PATH=$work/pretended:$PATH rebar3 compile >"$work/log" 2>&1 || ! grep -q "this package is for $(uname -s) $(uname -m)" "$work/log"; then
        cat "$work/log"
        exit 1
    fi
    echo damaged >>_checkouts/hstreamdb_erl/priv/libhstreamdb_nif.so
    if rebar3 compile >"$work/log" 2>&1 || ! grep -q "does not have its checksum" "$work/log"; then
        cat "$work/log"
        exit 1
    fi
)
echo "as a package: ok"

# macOS names the built library differently, but Erlang loads the same name as on Linux.
mkdir -p "$work/mac/native"
cp -r "$here/hstreamdb_erl" "$work/mac"
rm -rf "$work/mac/hstreamdb_erl/priv"
(
    unset HSTREAMDB_NIF_PATH HSTREAMDB_PROFILE
    PATH=$work/pretended:$PATH sh "$work/mac/hstreamdb_erl/build.sh"
)
grep -q "for Darwin" "$work/mac/hstreamdb_erl/priv/libhstreamdb_nif.so"
echo "on macOS: ok"
