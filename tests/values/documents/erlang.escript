#!/usr/bin/env escript
%% Appends the maps of the standard input, or prints the stored ones as JSON.
-mode(compile).

-define(TIMEOUT_MS, 120000).

main([Step, Way]) ->
    ok = io:setopts(standard_io, [{encoding, unicode}]),
    {ok, Client} = hstreamdb:connect(os:getenv("HSTREAM_URL")),
    step(Step, Client, options(Way)),
    ok = hstreamdb:close(Client).

options("plain") -> #{};
options("codec") -> #{codec => #{<<"n">> => integer, <<"writer">> => string, <<"v">> => any}}.

step("write", Client, Options) ->
    {ok, Producer} = hstreamdb:producer(Client, "documents", Options),
    write(io:get_line(""), Producer);
step("read", Client, Options) ->
    {ok, Reader} = hstreamdb:stream_reader(Client, "documents", Options#{until => latest}),
    print(hstreamdb:read(Reader, ?TIMEOUT_MS), Reader).

write(eof, _Producer) ->
    ok;
write(Line, Producer) ->
    {ok, Tokens, _} = erl_scan:string(Line ++ "."),
    {ok, Document} = erl_parse:parse_term(Tokens),
    case hstreamdb:append(Producer, <<>>, Document) of
        {ok, _} -> io:format("stored~n");
        {error, #{kind := invalid_argument, message := Message}} -> io:format("~ts~n", [Message])
    end,
    write(io:get_line(""), Producer).

print(eof, _Reader) ->
    ok;
print({ok, Records}, Reader) ->
    [io:format("~ts~n", [json(element(2, {ok, _} = hstreamdb:value(Record)))]) || Record <- Records],
    print(hstreamdb:read(Reader, ?TIMEOUT_MS), Reader).

json(#{} = Map) -> ["{", lists:join(",", [[json(Name), ":", json(Part)] || {Name, Part} <- maps:to_list(Map)]), "}"];
json(List) when is_list(List) -> ["[", lists:join(",", lists:map(fun json/1, List)), "]"];
json(Text) when is_binary(Text) -> [$", [escaped(Character) || <<Character/utf8>> <= Text], $"];
json(undefined) -> "null";
json({decimal, Digits}) -> Digits;
json(Other) when is_tuple(Other) -> json(iolist_to_binary(io_lib:format("~w", [Other])));
json(Scalar) -> io_lib:format("~w", [Scalar]).

escaped(Character) when Character < $\s; Character =:= $"; Character =:= $\\ -> io_lib:format("\\u~4.16.0b", [Character]);
escaped(Character) -> Character.
