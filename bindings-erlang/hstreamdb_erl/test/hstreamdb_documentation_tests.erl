%% Tests that the module in the quick start runs, twice in a row.
-module(hstreamdb_documentation_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-export([root/0]).

quickstart_test_() ->
    {setup, fun hstreamdb_server:start/0, fun hstreamdb_server:stop/1, fun(Server) ->
        {timeout, ?TEST_SECS, {"the quick start runs twice", fun() -> quickstart(hstreamdb_server:url(Server)) end}}
    end}.

quickstart(Url) ->
    {ok, Page} = file:read_file(filename:join([root(), "docs", "getting-started", "erlang.md"])),
    {match, [Text]} = re:run(Page, "^```erlang\\n(-module.*?)^```", [multiline, dotall, {capture, [1], binary}]),
    Program = binary:replace(Text, <<"hstream://127.0.0.1:6570">>, Url),
    File = filename:join(string:trim(os:cmd("mktemp -d")), "orders.erl"),
    ok = file:write_file(File, Program),
    {ok, orders, Code} = compile:file(File, [binary, return_errors, warnings_as_errors]),
    {module, orders} = code:load_binary(orders, File, Code),
    ok = file:del_dir_r(filename:dirname(File)),
    ?assertEqual(ok, orders:run()),
    ?assertEqual(ok, orders:run()).

%% The repository root, found from this module's source path.
root() ->
    Source = proplists:get_value(source, ?MODULE:module_info(compile)),
    up(filename:dirname(Source)).

up(Folder) ->
    case filelib:is_dir(filename:join(Folder, "docs")) andalso filelib:is_dir(filename:join(Folder, "core-client")) of
        true -> Folder;
        false when Folder =/= "/" -> up(filename:dirname(Folder))
    end.
