#!/usr/bin/env escript
%% Builds a Hex package with rebar3's tarball code: escript package.escript FOLDER PACKAGE VERSION OUTPUT [REPOSITORY]
main([Folder, Package, Version, Output | Repository]) ->
    ok = load_rebar3(),
    Names = [Name || Name <- filelib:wildcard("**", Folder), filelib:is_regular(filename:join(Folder, Name))],
    Files = [{Name, read(filename:join(Folder, Name))} || Name <- Names],
    Metadata = #{
        <<"name">> => list_to_binary(Package),
        <<"app">> => <<"hstreamdb_erl">>,
        <<"version">> => list_to_binary(Version),
        <<"description">> => <<"HStreamDB client: the Rust core as a NIF">>,
        <<"licenses">> => [<<"Apache-2.0">>],
        <<"build_tools">> => [<<"rebar3">>],
        <<"requirements">> => #{},
        <<"links">> => maps:from_list([{<<"Repository">>, list_to_binary(Url)} || Url <- Repository]),
        <<"files">> => [list_to_binary(Name) || Name <- Names]
    },
    {ok, #{tarball := Tarball}} = r3_hex_tarball:create(Metadata, Files),
    ok = file:write_file(Output, Tarball),
    %% Verify that the package can be unpacked.
    {ok, #{metadata := Read, contents := Contents}} = r3_hex_tarball:unpack(Tarball, memory),
    #{<<"version">> := _} = Read,
    true = length(Contents) =:= length(Files),
    io:format("~ts: ~b files, ~b bytes~n", [Output, length(Files), byte_size(Tarball)]).

read(Path) ->
    {ok, Content} = file:read_file(Path),
    Content.

load_rebar3() ->
    {ok, Sections} = escript:extract(os:find_executable("rebar3"), []),
    {archive, Archive} = lists:keyfind(archive, 1, Sections),
    {ok, Files} = zip:unzip(Archive, [memory]),
    Hex = [{Name, Beam} || {Name, Beam} <- Files, is_hex(filename:basename(Name))],
    lists:foreach(
        fun({Name, Beam}) ->
            {module, _} = code:load_binary(list_to_atom(filename:basename(Name, ".beam")), Name, Beam)
        end,
        Hex
    ).

is_hex(Name) -> filename:extension(Name) =:= ".beam" andalso lists:prefix("r3_", Name).
