#!/usr/bin/env escript
%% Writes a Hex package: escript package.escript FOLDER PACKAGE VERSION OUTPUT [REPOSITORY]
%%
%% The format is version 3 of the package tarball in the Hex specifications. dependency.sh checks the result with rebar3.
-mode(compile).

-define(FORMAT, <<"3">>).
%% Like Hex, it gives all files the time 2000-01-01, so that equal contents give equal packages.
-define(FILE_TIME, 946684800).

-spec main([string()]) -> ok.
main([Folder, Package, Version, Output | Repository]) ->
    Names = [Name || Name <- filelib:wildcard("**", Folder), filelib:is_regular(filename:join(Folder, Name))],
    Fields = [
        {<<"app">>, <<"hstreamdb_erl">>},
        {<<"build_tools">>, [<<"rebar3">>]},
        {<<"description">>, <<"HStreamDB client: the Rust core as a NIF">>},
        {<<"files">>, [list_to_binary(Name) || Name <- Names]},
        {<<"licenses">>, [<<"Apache-2.0">>]},
        {<<"links">>, [{<<"Repository">>, list_to_binary(Url)} || Url <- Repository]},
        {<<"name">>, list_to_binary(Package)},
        {<<"requirements">>, []},
        {<<"version">>, list_to_binary(Version)}
    ],
    Metadata = unicode:characters_to_binary([io_lib:format("~tp.~n", [Field]) || Field <- Fields]),
    Inner = Output ++ ".contents",
    ok = write_tar(Inner, [{Name, read(filename:join(Folder, Name))} || Name <- Names]),
    Contents = zlib:gzip(read(Inner)),
    ok = file:delete(Inner),
    Checksum = binary:encode_hex(crypto:hash(sha256, [?FORMAT, Metadata, Contents])),
    ok = write_tar(Output, [{"VERSION", ?FORMAT}, {"CHECKSUM", Checksum}, {"metadata.config", Metadata}, {"contents.tar.gz", Contents}]),
    io:format("~ts: ~b files, ~b bytes~n", [Output, length(Names), filelib:file_size(Output)]).

-spec write_tar(file:filename(), [{string(), binary()}]) -> ok | {error, term()}.
write_tar(Path, Files) ->
    {ok, Tar} = erl_tar:open(Path, [write]),
    Times = [{Time, ?FILE_TIME} || Time <- [atime, ctime, mtime]],
    [ok = erl_tar:add(Tar, Content, Name, Times) || {Name, Content} <- Files],
    erl_tar:close(Tar).

-spec read(file:filename()) -> binary().
read(Path) ->
    {ok, Content} = file:read_file(Path),
    Content.
