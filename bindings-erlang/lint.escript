#!/usr/bin/env escript
%% Checks the application's source: compiler warnings, cross references and EDoc comments. The options are those of
%% rebar.config, but neither rebar3 nor the native library is needed.
-mode(compile).

-define(OUTPUT, "_build/lint").

-spec main([string()]) -> no_return().
main([]) ->
    ok = file:set_cwd(filename:dirname(escript:script_name())),
    {ok, Config} = file:consult("rebar.config"),
    #{profiles := Profiles, xref_checks := Checks} = maps:from_list(Config),
    [{erl_opts, Strict}] = proplists:get_value(strict, Profiles),
    _ = file:del_dir_r(?OUTPUT),
    ok = filelib:ensure_path(?OUTPUT),
    % A behaviour must be compiled before its modules.
    true = code:add_patha(?OUTPUT),
    Files = filelib:wildcard("src/hstreamdb*.erl") ++ filelib:wildcard("src/Elixir*.erl"),
    case compiles(Files, Strict) andalso calls_resolve(Checks) andalso comments_parse(Files) of
        true -> halt(0);
        false -> halt(1)
    end.

-spec compiles([file:filename()], [compile:option()]) -> boolean().
compiles(Files, Strict) ->
    Options = [report, debug_info, {i, "include"}, {outdir, ?OUTPUT} | Strict],
    not lists:member(error, [compile:file(File, Options) || File <- Files]).

-spec calls_resolve([atom()]) -> boolean().
calls_resolve(Checks) ->
    {ok, Xref} = xref:start([{xref_mode, functions}]),
    ok = xref:set_library_path(Xref, code_path),
    {ok, _} = xref:add_directory(Xref, ?OUTPUT, [{warnings, false}]),
    Faults = [{Check, Result} || Check <- Checks, Result <- [xref:analyze(Xref, Check)], Result =/= {ok, []}],
    [io:format("xref: ~p~n", [Fault]) || Fault <- Faults],
    Faults =:= [].

%% EDoc ignores comments in included files, so it reads a copy of the main module with the generated calls appended.
-spec comments_parse([file:filename()]) -> boolean().
comments_parse(Files) ->
    {ok, Main} = file:read_file("src/hstreamdb.erl"),
    {ok, Calls} = file:read_file("src/hstreamdb_calls.hrl"),
    Copy = filename:join(?OUTPUT, "hstreamdb.erl"),
    ok = file:write_file(Copy, [Main, Calls]),
    ok =:= edoc:files([Copy | Files -- ["src/hstreamdb.erl"]], [{dir, ?OUTPUT}]).
