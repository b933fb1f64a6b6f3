#!/usr/bin/env escript
%% Writes and relays the vectors with a schema.
-mode(compile).

-define(TIMEOUT_MS, 30000).
-define(TYPES, #{
    a_boolean => boolean,
    a_integer => integer,
    a_float => float,
    a_decimal => decimal,
    a_string => string,
    a_uuid => uuid,
    a_bytes => bytes,
    a_timestamp => timestamp,
    a_wall_clock => string,
    a_date => date,
    a_time => time,
    a_interval => interval
}).

main([Step]) ->
    ok = io:setopts(standard_io, [binary, {encoding, latin1}]),
    {ok, Client} = hstreamdb:connect(os:getenv("HSTREAM_URL")),
    Codec = (maps:map(fun(_, Type) -> {optional, Type} end, ?TYPES))#{n => integer, route => string},
    step(Step, Client, Codec, cases(#{})),
    ok = hstreamdb:close(Client).

cases(Cases) ->
    case file:read_line(standard_io) of
        eof ->
            Cases;
        {ok, Line} ->
            [N, Name, Text, _] = binary:split(Line, <<"\t">>, [global]),
            Field = binary_to_atom(Name),
            cases(Cases#{binary_to_integer(N) => {Field, build(maps:get(Field, ?TYPES), Text)}})
    end.

build(boolean, Text) -> binary_to_atom(Text);
build(integer, Text) -> binary_to_integer(Text);
build(float, Text) -> binary_to_float(Text);
build(decimal, Text) -> {decimal, Text};
build(bytes, Text) -> base64:decode(Text);
build(date, Text) -> {date, numbers(Text)};
build(time, Text) -> {time, numbers(Text)};
build(timestamp, <<Date:10/binary, "T", Time/binary>>) -> {timestamp, {numbers(Date), numbers(Time)}};
build(interval, Text) ->
    {match, Parts} = re:run(Text, "([0-9.]+)([HMS])", [global, {capture, all_but_first, binary}]),
    Seconds = #{<<"H">> => 3600, <<"M">> => 60, <<"S">> => 1},
    {interval, {0, 0, round(1.0e6 * lists:sum([number(Count) * maps:get(Unit, Seconds) || [Count, Unit] <- Parts]))}};
build(_, Text) -> Text.

numbers(Text) -> list_to_tuple([number(Part) || Part <- string:lexemes(Text, "-:Z")]).

number(Text) ->
    case binary:match(Text, <<".">>) of
        nomatch -> binary_to_integer(Text);
        _ -> binary_to_float(Text)
    end.

step("write", Client, Codec, Cases) ->
    {ok, Producer} = hstreamdb:producer(Client, "written", #{codec => Codec}),
    [append(Producer, #{n => N, route => <<"erlang">>, Field => Value}) || {N, {Field, Value}} <- maps:to_list(Cases)];
step("relay", Client, Codec, Cases) ->
    {ok, Reader} = hstreamdb:stream_reader(Client, "written", #{until => latest}),
    {ok, Typed} = hstreamdb:producer(Client, "relayed", #{codec => Codec}),
    {ok, Plain} = hstreamdb:producer(Client, "relayed", #{}),
    Relay = fun(Record) ->
        {ok, #{n := N, route := Writer} = Sample} = hstreamdb:value(Record, Codec),
        {Field, Value} = maps:get(N, Cases),
        #{Field := Value} = Sample,
        Route = fun(Name) -> <<Writer/binary, " erlang ", Name/binary>> end,
        append(Typed, #{n => N, route => Route(<<"codec">>), Field => Value}),
        append(Plain, #{n => N, route => Route(<<"plain">>), Field => untyped(Field, Value)}),
        Insert = io_lib:format("INSERT INTO relayed (n, route, ~s) VALUES ($1, $2, $3)", [Field]),
        {ok, _} = hstreamdb:execute(Client, Insert, [N, Route(<<"insert">>), untyped(Field, Value)])
    end,
    lists:foreach(Relay, records(Reader)),
    maps:foreach(fun(N, {Field, Value}) -> find(Client, N, Field, untyped(Field, Value)) end, Cases).

%% Without a schema, a binary is a string.
untyped(a_bytes, Bytes) -> {bytes, Bytes};
untyped(_, Value) -> Value.

append(Producer, Value) -> {ok, _} = hstreamdb:append(Producer, <<>>, Value).

records(Reader) ->
    case hstreamdb:read(Reader, ?TIMEOUT_MS) of
        {ok, Records} -> Records ++ records(Reader);
        eof -> []
    end.

find(Client, N, Field, Value) ->
    Select = io_lib:format("SELECT ~s AS v FROM written WHERE n = ~b AND route = 'python'", [Field, N]),
    {ok, #{rows := [#{<<"v">> := Returned}]}} = hstreamdb:execute(Client, Select),
    Found = fun(From, Parameter) ->
        {ok, #{rows := Rows}} = hstreamdb:execute(Client, io_lib:format("SELECT n FROM ~s AND ~s = $1", [From, Field]), [Parameter]),
        {Parameter, [Number || #{<<"n">> := Number} <- Rows]}
    end,
    [{_, [N]} = Found("written WHERE route = 'python'", Parameter) || Parameter <- [Value, Returned]],
    {_, [N, N, N]} = Found("relayed WHERE route LIKE 'python erlang %'", Value).
