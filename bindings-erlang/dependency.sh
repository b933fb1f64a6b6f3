#!/usr/bin/env bash
# Tests the application as a dependency: by path, as a package and from Elixir, with the library at HSTREAMDB_NIF_PATH.
# dev/manual tests a git dependency, which also builds the library.
set -euo pipefail
cd "$(dirname "$0")"
here=$PWD
work=$(mktemp -d)
trap 'rm -rf "$work"; [ -z "${server:-}" ] || kill "$server"' EXIT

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

"$here/package.sh" >/dev/null
project hstreamdb_erl
cp -r "$here/_build/package/hstreamdb_erl" _checkouts/hstreamdb_erl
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

if command -v mix >/dev/null; then
    "$HSTREAM_SERVER_BINARY" --port 0 --internal-port 0 --data-dir "$work/data" >"$work/server" 2>&1 &
    server=$!
    end=$((SECONDS + 60))
    until grep -q "Cluster is ready!" "$work/server"; do
        { kill -0 "$server" && [ "$SECONDS" -lt "$end" ]; } || {
            cat "$work/server"
            exit 1
        }
        sleep 0.05
    done
    port=$(sed -nE 's/.*Server is started on port ([0-9]+).*/\1/p' "$work/server" | head -n 1)
    cd "$here/example"
    HSTREAM_URL=hstream://127.0.0.1:$port MIX_REBAR3=$(command -v rebar3) MIX_ENV=test mix test >"$work/log" 2>&1 ||
        {
            cat "$work/log"
            exit 1
        }
    echo "from Elixir: ok"
fi
