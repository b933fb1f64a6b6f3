#!/usr/bin/env escript
%% Writes the documentation that `h' shows in IEx and in the Erlang shell: shell_docs.escript [FOLDER]
%%
%% The folder is that of the built application. By default, it is the one that rebar3 or Mix is building.
-mode(compile).

-spec main([string()]) -> ok.
main([]) ->
    Parents = [os:getenv(Name) || Name <- ["REBAR_CHECKOUTS_OUT_DIR", "REBAR_DEPS_DIR"]],
    Folders = [os:getenv("REBAR_BARE_COMPILER_OUTPUT_DIR", ".") | [filename:join(Parent, "hstreamdb_erl") || Parent <- Parents, Parent =/= false]],
    lists:foreach(fun(Folder) -> main([Folder]) end, Folders);
main([Folder]) ->
    Sources = filename:join(filename:dirname(escript:script_name()), "src"),
    %% Some distributions package EDoc separately, and the client works without it.
    Stale = [Name || code:which(edoc) =/= non_existing, Name <- filelib:wildcard("*.erl", Sources), is_stale(Folder, Name)],
    lists:foreach(fun(Name) -> write(Name, source(Sources, Name), filename:join(Folder, "doc")) end, Stale).

-spec is_stale(string(), string()) -> boolean().
is_stale(Folder, Name) ->
    Modified = fun(Part, Extension) -> filelib:last_modified(filename:join([Folder, Part, filename:rootname(Name) ++ Extension])) end,
    Modified("ebin", ".beam") > Modified("doc/chunks", ".chunk").

%% EDoc ignores comments in included files, so the main module gets the generated calls appended.
-spec source(string(), string()) -> binary().
source(Sources, Name) ->
    {ok, Text} = file:read_file(filename:join(Sources, Name)),
    iolist_to_binary([Text | [source(Sources, "hstreamdb_calls.hrl") || Name =:= "hstreamdb.erl"]]).

-spec write(string(), binary(), string()) -> ok.
write(_Name, <<"%% @private", _/binary>>, _Output) ->
    ok;
write(Name, Text, Output) ->
    Copy = filename:join(Output, Name),
    ok = filelib:ensure_dir(Copy),
    ok = file:write_file(Copy, Text),
    ok = edoc:files([Copy], [{dir, Output}, {doclet, edoc_doclet_chunks}, {layout, edoc_layout_chunks}]),
    ok = file:delete(Copy).
