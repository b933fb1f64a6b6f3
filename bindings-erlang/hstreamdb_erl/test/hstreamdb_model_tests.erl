%% Tests the value model: a codec reads back what it accepts, and what a read returns is a valid field and parameter.
-module(hstreamdb_model_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [new/2, finish/1, read/3]).

-define(AT, {timestamp, {{2026, 1, 31}, {13, 0, 5.12}}}).
-define(CREATED, #{'__struct__' => 'Elixir.Shop.Created', id => integer}).
-define(REFUNDED, #{'__struct__' => 'Elixir.Shop.Refunded', id => integer}).

seeds() -> hstreamdb_test_runner:seeds(1, 5, 50).

record(Value, Codec) -> maps:without([value, decoded], hstreamdb_testing:record(Value, #{codec => Codec})).

stored(Value, Codec) ->
    {ok, Fields} = hstreamdb:hrecord_decode(maps:get(payload, record(Value, Codec))),
    Fields.

read_as(Value, Writer, Reader) -> hstreamdb:value(record(Value, Writer), Reader).

assert_refused(Pattern, {error, #{message := Message}}) -> ?assertMatch({match, _}, re:run(Message, Pattern), Message).

generated_models_test_() ->
    Run = fun(Seed) ->
        rand:seed(exsss, Seed),
        Outcomes = [round_trip(hstreamdb_models:record_type(), Null) || _ <- lists:seq(1, 300), Null <- [undefined, nil]],
        ?assert(length([ok || accepted <- Outcomes]) > 500)
    end,
    [{timeout, ?TEST_SECS, {"a schema reads back what it accepts, seed " ++ integer_to_list(Seed), fun() -> Run(Seed) end}} || Seed <- seeds()].

round_trip(Schema, Null) ->
    Codec = maps:get(Null, #{undefined => Schema, nil => {elixir, Schema}}),
    Value = hstreamdb_models:value(maps:get(Null, #{undefined => Schema, nil => with_structs(Schema)}), Null),
    ok = hstreamdb_codec:check(Codec, encode),
    case hstreamdb_codec:encode(Codec, Value) of
        {ok, {hrecord, Payload}} ->
            {ok, Read} = hstreamdb:value(#{kind => hrecord, payload => Payload}, Codec),
            ?assert(Read == Value, {Codec, Value, Read}),
            accepted;
        Error ->
            assert_refused("another member of the union", Error),
            refused
    end.

with_structs(#{} = Schema) -> maps:map(fun(_Name, Type) -> with_structs(Type) end, Schema);
with_structs(Types) when is_list(Types) -> lists:map(fun with_structs/1, Types);
with_structs({Tag, Inner}) when Tag =/= enum -> {Tag, with_structs(Inner)};
with_structs(Type) ->
    maps:get(Type, #{decimal => 'Elixir.Decimal', date => 'Elixir.Date', time => 'Elixir.Time', timestamp => 'Elixir.DateTime'}, Type).

values_keep_their_type_test() ->
    Numbers = [{{union, Members}, N} || Members <- [[float, integer], [integer, float]], N <- [2, 2.0, 2.5, 1.0e20, 1 bsl 70]],
    [
        ?assertEqual({ok, #{v => Value}}, read_as(#{v => Value}, #{v => Type}, #{v => Type}))
     || {Type, Value} <- Numbers ++ [{{optional, {enum, [null, a]}}, Atom} || Atom <- [null, undefined, a]] ++ [{{enum, [nil]}, nil}]
    ].

event_types_test() ->
    Union = {union, [?CREATED, ?REFUNDED]},
    Refunded = maps:merge(?REFUNDED, #{id => 7}),
    ?assertEqual(#{<<"id">> => 7, <<"type">> => <<"Refunded">>}, stored(Refunded, Union)),
    ?assertEqual({ok, Refunded}, read_as(#{id => 7, type => 'Refunded'}, structured, Union)),
    assert_refused("\"type\" must be one of Created, Refunded", read_as(#{id => 7, type => 'Shipped'}, structured, Union)),
    assert_refused("field \"id\"", hstreamdb_codec:encode(Union, Refunded#{id := none})),
    Typed = {union, [maps:merge(?CREATED, #{type => string}), ?REFUNDED]},
    ?assertEqual(#{<<"id">> => 7, <<"$type">> => <<"Refunded">>}, stored(Refunded, Typed)),
    %% Without the field, the member that drops the fewest fields wins.
    Wider = {union, [?CREATED, maps:merge(?REFUNDED, #{reason => string})]},
    ?assertEqual({ok, Refunded#{reason => <<"late">>}}, read_as(#{id => 7, reason => late}, structured, Wider)),
    Nested = #{events => [Union]},
    ?assertEqual(
        #{<<"events">> => [#{<<"id">> => 7}, #{<<"id">> => 7, <<"type">> => <<"Refunded">>}]},
        stored(#{events => [maps:merge(?CREATED, #{id => 7}), Refunded]}, Nested)
    ),
    Own = {union, [#{event => {enum, [created]}}, #{event => {enum, [refunded]}, sum => decimal}]},
    ?assertEqual(#{<<"event">> => <<"created">>}, stored(#{event => created}, Own)),
    assert_refused("field \"sum\": a value is required", read_as(#{event => refunded}, structured, Own)),
    assert_refused("two members", hstreamdb_codec:check({union, [?CREATED, #{'__struct__' => 'Elixir.Created'}]}, encode)).

a_schema_converts_values_to_its_types_test() ->
    Created = maps:merge(?CREATED, #{id => 7}),
    [
        ?assertEqual({ok, #{v => Expected}}, read_as(#{v => Value}, #{v => Type}, {strict, #{v => Type}}))
     || {Type, Value, Expected} <- [
            {float, (1 bsl 53) + 1, float(1 bsl 53)},
            {#{id => integer}, Created, #{id => 7}},
            {any, #{state => [paid]}, #{<<"state">> => [<<"paid">>]}},
            {any, 1 bsl 64, {decimal, <<"18446744073709551616">>}},
            {{union, [integer, #{note => any}]}, #{note => paid}, #{note => <<"paid">>}}
        ]
    ],
    ?assertMatch(#{<<"v">> := #{<<"$time">> := <<"00:00:00", _/binary>>}}, stored(#{v => {time, {0, 0, 1.0e-9}}}, #{v => 'Elixir.Time'})),
    [
        assert_refused("field \"v\"", hstreamdb_codec:encode(#{v => Type}, #{v => Value}))
     || {Type, Value} <- [{?REFUNDED, Created}, {integer, <<"7">>}, {'Elixir.Time', {time, soon}}, {{union, [string, {enum, [new]}]}, new}]
    ],
    ?assertEqual(ok, hstreamdb_codec:check({strict, {elixir, ?CREATED}}, encode)),
    assert_refused("not a valid schema", hstreamdb_codec:check({strict, structured}, encode)).

a_strict_schema_refuses_lost_values_test() ->
    [
        assert_refused("field \"v.*" ++ Reason, hstreamdb_codec:encode({strict, #{v => Type}}, #{v => Value}))
     || {Type, Value, Reason} <- [
            {float, (1 bsl 53) + 1, "expected"},
            {integer, <<"7">>, "expected"},
            {date, ?AT, "expected"},
            {'Elixir.Time', {time, {0, 0, 1.0e-9}}, "expected"},
            {?CREATED, maps:merge(?REFUNDED, #{id => 7}), "would be read back as a struct"},
            {#{id => integer}, maps:merge(?CREATED, #{id => 7}), "would be read back as a map"},
            {any, [paid], "an atom"},
            {any, #{name => 1}, "the key name"},
            {any, 1 bsl 64, "beyond 64 bits"},
            {{union, [string, uuid, {enum, [new]}]}, new, "another member"}
        ]
    ],
    assert_refused("type label", hstreamdb_codec:check(#{v => #{'$date' => string}}, encode)).

readers_are_lenient_test() ->
    Day = {date, {2026, 1, 31}},
    [
        ?assertEqual({ok, #{v => Expected}}, read_as(#{v => Written}, structured, #{v => Type}))
     || {Type, Written, Expected} <- [
            {integer, <<"-9007199254740993">>, -9007199254740993},
            {date, {timestamp, {{2026, 1, 31}, {0, 0, 0}}}, Day},
            {date, <<"2026-01-31T00:00:00.000Z">>, Day},
            {interval, <<"PT1.5S">>, {interval, {0, 0, 1500000}}},
            {decimal, <<"1.5E+3">>, {decimal, <<"1500">>}},
            {decimal, <<"-15e-4">>, {decimal, <<"-0.0015">>}}
        ]
    ].

elixir_values_on_request_test() ->
    rand:seed(exsss, hd(seeds())),
    Types = ['Elixir.DateTime', 'Elixir.Date', 'Elixir.Time', 'Elixir.Decimal', interval],
    Value = #{<<"all">> => [nil | [hstreamdb_models:value(Type, nil) || Type <- Types]], <<"fine">> => {time, {0, 0, 1.0e-9}}},
    ?assertEqual({ok, Value}, read_as(Value, {elixir, structured}, {elixir, structured})).

plain_maps_take_native_values_test() ->
    Value = #{at => [?AT], sum => {decimal, <<"1.50">>}, image => {bytes, <<255>>}, huge => [-(1 bsl 200), 1 - (1 bsl 128)]},
    {ok, Payload} = hstreamdb:hrecord_encode(Value),
    ?assertEqual(maps:get(payload, record(Value, structured)), Payload).

server_test_() ->
    hstreamdb_queue:suite([
        {"every form that a read returns is a valid field and parameter", fun returned_forms/1},
        {"a NaiveDateTime finds a stored one", fun naive/1},
        {"a nested struct finds itself", fun nested_struct/1},
        {"options and parameters work in each other's place", fun misplaced/1},
        {"a changed value is encoded, and a changed payload is kept", fun changed/1},
        {"options and named parameters can be keyword lists", fun keywords/1}
    ]).

returned_forms(Url) ->
    rand:seed(exsss, hd(seeds())),
    Generated = [{Type, hstreamdb_models:value(Type, nil)} || Type <- hstreamdb_models:scalar_types() -- [integer, decimal, 'Elixir.Decimal']],
    Decimal = #{'__struct__' => 'Elixir.Decimal', sign => 1, coef => 3333333333333333333333333333333333333, exp => -37},
    Numbers = [{integer, (1 bsl 60) + 1}, {integer, (1 bsl 100) + 1}, {decimal, {decimal, <<"-12.50">>}}, {'Elixir.Decimal', Decimal}],
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    Fields = [{<<"f", (integer_to_binary(Index))/binary>>, Pair} || {Index, Pair} <- lists:enumerate(Generated ++ Numbers)],
    [Schema, Value] = [maps:from_list([{Field, element(Part, Pair)} || {Field, Pair} <- Fields]) || Part <- [1, 2]],
    {ok, _} = hstreamdb:append_many(Client, Name, [{"", Value}], #{codec => Schema}),
    [Record] = read(Queue, Name, 1),
    All = ["SELECT * FROM `", Name, "`"],
    [{ok, #{rows := [Native]}}, {ok, #{rows := [Elixir]}}] = [hstreamdb:execute(Client, All, #{native => Form}) || Form <- [true, elixir]],
    {ok, Direct} = hstreamdb:record_to_row(Record, #{native => elixir}),
    ?assertEqual([true, true], [lists:member(Decimal, maps:values(Row)) || Row <- [Elixir, Direct]]),
    [?assertMatch({ok, _}, hstreamdb_codec:encode(Schema, Row)) || Row <- [Native, Elixir]],
    ?assertEqual({ok, Value}, hstreamdb:value(Record, Schema)),
    %% Without a schema, a binary is a string.
    Untyped = maps:filter(fun(Field, _) -> map_get(Field, Schema) =/= bytes end, Value),
    [?assertMatch({ok, _}, hstreamdb:hrecord_encode(Row)) || Row <- [Untyped, Native, Elixir]],
    Missed = [
        {Field, Parameter, Found}
     || Row <- [Untyped, Native, Elixir, Direct],
        {Field, Parameter} <- maps:to_list(Row),
        Found <- [hstreamdb_queue:rows(hstreamdb:execute(Client, ["SELECT 1 AS n FROM `", Name, "` WHERE ", Field, " = $1"], [Parameter]))],
        Found =/= {ok, [#{<<"n">> => 1}]}
    ],
    ?assertEqual([], Missed),
    finish(Queue).

naive(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    Date = #{'__struct__' => 'Elixir.NaiveDateTime', calendar => 'Elixir.Calendar.ISO', year => 2026, month => 1, day => 31},
    Naive = Date#{hour => 13, minute => 0, second => 5, microsecond => {120000, 6}},
    [{ok, _} = hstreamdb:append_many(Client, Name, [{"", #{t => Naive}}], #{codec => Codec}) || Codec <- [undefined, structured]],
    Sql = ["SELECT COUNT(*) AS n FROM `", Name, "` WHERE t = $1"],
    ?assertEqual({ok, [#{<<"n">> => 2}]}, hstreamdb_queue:rows(hstreamdb:execute(Client, Sql, [Naive#{microsecond := {120000, 3}}]))),
    finish(Queue).

changed(Url) ->
    #{client := Client, name := Name, dead := Copies} = Queue = new(Url, #{}),
    Codec = #{n => integer},
    {ok, _} = hstreamdb:append_many(Client, Name, [{"k", #{n => 1, other => 0}}]),
    {ok, Bare} = hstreamdb:producer(Client, Copies),
    {ok, Typed} = hstreamdb:producer(Client, Copies, #{codec => Codec}),
    {ok, Payload} = hstreamdb:hrecord_encode(#{n => 4}),
    Test = self(),
    hstreamdb_queue:start(Queue, #{options => #{codec => Codec}}, fun(Record) ->
        {ok, _} = hstreamdb:append_many(Typed, [Record, Record#{value := #{n => 2}}]),
        {ok, _} = hstreamdb:append_many(Bare, [Record#{value := #{n => 3}}, Record#{payload := Payload}]),
        Test ! {invalid, hstreamdb:append(Bare, Record#{value := #{n => none}})},
        ok
    end),
    assert_refused("field \"n\"", hstreamdb_queue:await(invalid)),
    Expected = [#{<<"n">> => 1, <<"other">> => 0}, #{<<"n">> => 2}, #{<<"n">> => 3}, #{<<"n">> => 4}],
    ?assertEqual([{ok, Each} || Each <- Expected], lists:map(fun hstreamdb:value/1, read(Queue, Copies, 4))),
    finish(Queue).

keywords(Url) ->
    {ok, Client} = hstreamdb:connect(Url, [{metadata, [{tenant, <<"a">>}]}, {host_mapping, []}, {total_timeout_ms, nil}]),
    Name = list_to_binary(hstreamdb_server:unique("keywords")),
    ok = hstreamdb:create_stream(Client, Name, [{shard_count, 2}, {shard_count, 3}]),
    ?assertMatch({ok, [_, _]}, hstreamdb:list_shards(Client, Name, [])),
    ?assertEqual({ok, [Name]}, hstreamdb:list_streams(Client, [{prefix, Name}])),
    {ok, Producer} = hstreamdb:producer(Client, Name, [{name, job}, {codec, #{n => integer}}]),
    {ok, [_]} = hstreamdb:append_many(Producer, [{"k", #{n => 1}}], [{sequences, [1]}]),
    Day = {date, {2026, 1, 31}},
    ?assertEqual({ok, [#{<<"a">> => nil}]}, hstreamdb:query_all(Client, "SELECT $a AS a", [{a, nil}], [{native, elixir}])),
    ?assertEqual({ok, [#{<<"a">> => Day}]}, hstreamdb:query_all(Client, "SELECT $1 AS a", [Day], [{native, true}])),
    ?assertEqual(#{a => [#{b => 1}], c => "text"}, hstreamdb_term:json([{a, [[{b, 1}]]}, {c, "text"}])),
    ok = hstreamdb:close(Client).

nested_struct(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    Events = [maps:merge(?CREATED, #{id => 7})],
    {ok, _} = hstreamdb:append_many(Client, Name, [{"", #{events => Events}}], #{codec => #{events => [?CREATED]}}),
    ?assertMatch({ok, [_]}, hstreamdb_queue:rows(hstreamdb:execute(Client, ["SELECT 1 AS n FROM `", Name, "` WHERE events = $1"], [Events]))),
    finish(Queue).

misplaced(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    Select = fun(Sql, Given) -> hstreamdb_queue:rows(hstreamdb:execute(Client, ["SELECT ", Sql, " AS a"], Given)) end,
    ?assertEqual({ok, [#{<<"a">> => nil}]}, Select("NULL", [{native, elixir}])),
    ?assertEqual({ok, [#{<<"a">> => ?AT}]}, Select("$at", #{at => ?AT, native => true})),
    ?assertEqual({ok, [#{<<"a">> => true}]}, Select("$native", #{native => true})),
    ?assertEqual({ok, [#{<<"a">> => 1}]}, Select("1", nil)),
    {ok, _} = hstreamdb:execute(Client, ["INSERT INTO `", Name, "` (a) VALUES ($1)"], [5]),
    ?assertEqual([{ok, #{<<"a">> => 5}}], lists:map(fun hstreamdb:value/1, read(Queue, Name, 1))),
    Day = hstreamdb:execute(Client, "SELECT DATE '2026-01-31' AS a, 7 AS b", [{native, true}, {params, nil}]),
    ?assertEqual({ok, [#{<<"a">> => {date, {2026, 1, 31}}, <<"b">> => 7}]}, hstreamdb_queue:rows(Day)),
    {ok, Producer} = hstreamdb:producer(Client, Name),
    ?assertMatch({ok, [_]}, hstreamdb:append_many(Producer, [{"k", "x"}], [])),
    finish(Queue).
