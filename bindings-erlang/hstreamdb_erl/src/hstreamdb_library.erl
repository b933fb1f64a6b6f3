%% @private Locates the native library: at `HSTREAMDB_NIF_PATH', otherwise in `priv'.
-module(hstreamdb_library).

-export([path/0, advice/0]).

-define(NAME, "libhstreamdb_nif").

%% @doc Returns the library's path without its extension, for `erlang:load_nif/2'.
-spec path() -> file:filename().
path() ->
    case os:getenv("HSTREAMDB_NIF_PATH") of
        false -> filename:join(private(), ?NAME);
        "" -> filename:join(private(), ?NAME);
        Path -> named(Path)
    end.

%% A folder, or the file itself.
named(Path) ->
    case filelib:is_dir(Path) of
        true -> filename:join(Path, ?NAME);
        false -> filename:rootname(Path, ".so")
    end.

private() ->
    case code:priv_dir(hstreamdb_erl) of
        {error, bad_name} -> filename:join(filename:dirname(filename:dirname(code:which(?MODULE))), "priv");
        Found -> Found
    end.

%% @doc Returns the advice that is appended to a load error.
-spec advice() -> string().
advice() ->
    "; `rebar3 compile' builds it where Rust is installed, HSTREAMDB_NIF_PATH names one that is built already".
